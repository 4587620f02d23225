"""Shows stored runs as text and as HTML pages.

`run_catalog` finds the runs, and `orchestrator.outcome` has computed their figures. `short_report`, `plain_text` and
`html` show them.

It may import `orchestrator`, except for its engine, and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
