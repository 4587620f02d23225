"""How Quorate runs torch: tensors, devices, threads and exact arithmetic.

It may import `infra` and `schemas`.
"""

from quorate.infra import telemetry

telemetry.turn_off()
