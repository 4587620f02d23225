"""Plugins: frozen CLIP backbones. Only this folder imports open_clip, and only inside functions."""

from quorate.infra import telemetry

telemetry.turn_off()
