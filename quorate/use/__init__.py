"""Uses a finished model. `open_model` opens one, and each folder does the work of one command.

predicting: `predict`. scoring: `evaluate`. adapting: `adapt`. review: `review`. serving: `serve`. export: `export`.
`labelled` reads the labelled images for them. `labelling` is `label`, which comes before the first model.

It may import `discovery` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
