"""Reports about stored runs: as text, as JSON and as an HTML page.

`run_catalog` finds the runs, `summary` and `timeline` compute the figures from their events, `plain_text` and `html`
show them.
"""

from quorate.infra import telemetry

telemetry.turn_off()
