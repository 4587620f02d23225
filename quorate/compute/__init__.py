"""How Quorate runs torch: tensors, devices, threads and exact arithmetic."""

from quorate.infra import telemetry

telemetry.turn_off()
