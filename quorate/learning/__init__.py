"""The learning library, which workers and the orchestrator share. It knows no queue and no store.

method      the base class of federated methods, and the place to start reading
methods     plugins, each with its owner's half and its server's half; `local` and `training` take the local steps
adapters    plugins: what is trained on top of frozen features; `linear` has the solver of `logistic`
codecs      plugins that pack an update; `transforms` change it before that, and `pipeline` applies both
privacy     what methods need to train under noise
inference   a finished model: its file, its classifier and its flags

It may import `data` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
