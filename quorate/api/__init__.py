"""The Python interface, which `import quorate` offers. The command line uses the same modules.

`functions` has what users call, and `result` what they get.

It may import `use` and the layers below that (docs/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
