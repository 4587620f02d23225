"""The Python interface, which `import quorate` offers. The command line uses the same modules.

`training` and `functions` have what users call, and `result` what they get. The modules `dataset_*` read the
data of `train`, name their labels, and copy them into the cache.

It may import `use` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
