"""Shows stored runs as text and as HTML pages.

`run_catalog` finds the runs, and `orchestrator.outcome` has computed their figures. `run_document` and
`evaluation_document` build a `document`, which `as_text`, `as_markdown` and `html` render. `run_screen` adds the next
steps for the terminal, and `timeline_text` prints the rounds.

It may import `orchestrator`, except for its engine, and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
