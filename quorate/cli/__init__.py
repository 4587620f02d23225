"""The command line: `app` lists the commands, and each is in the module of its name.

It may import `api` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
