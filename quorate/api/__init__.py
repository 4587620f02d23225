"""The Python interface, which `import quorate` offers. The command line uses the same modules.

`functions` has what users call, `result` what they get, and `launcher` starts a run.
"""

from quorate.infra import telemetry

telemetry.turn_off()
