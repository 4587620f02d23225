"""Uses a finished model: `open_model` opens one, and each folder does the work of one command."""

from quorate.infra import telemetry

telemetry.turn_off()
