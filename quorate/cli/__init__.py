"""The command line: `app` lists the commands, and each is in the module of its name."""

from quorate.infra import telemetry

telemetry.turn_off()
