"""What a worker runs. `celery_worker` is its program. The commands of a site also read its files through this package.

execution   a task from its arrival to its answer; `worker` is the place to start reading
scoring     answers an evaluation task, beginning in `evaluator`
governance  a site's policy, approvals and ledger
privacy     a site's records for differential privacy
site_start  shows a site's policy before its worker runs

It may import `protection` and the layers below that (docs/reference/architecture.md).
"""

from quorate.infra import telemetry

telemetry.turn_off()
