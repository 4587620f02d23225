"""The present state of a federation, as `runs`, `site list` and the live page show it. It only reads.

It may import `reports` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
