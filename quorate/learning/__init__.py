"""The learning library of both sides: methods, adapters, codecs, and what they are made of."""

from quorate.infra import telemetry

telemetry.turn_off()
