"""The frozen backbones. Each file without an underscore is a plugin, and `weights/` has the bundled models.

It may import `pixels` and the layers below that (docs/reference/architecture.md).
Only this package imports open_clip, and only inside functions.
"""

from quorate.infra import telemetry

telemetry.turn_off()
