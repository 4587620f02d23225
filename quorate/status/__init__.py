"""The present state of a federation, as `runs`, `site list` and the live page show it. It only reads."""

from quorate.infra import telemetry

telemetry.turn_off()
