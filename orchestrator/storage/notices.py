"""Leaves notices for absent sites that the sums have singled out. The others learn it with their tasks.

A notice stays in its site's queue, also after its run is deleted. Never imports torch.
"""

from collections.abc import Mapping
from contextlib import suppress

import structlog

from quorate.infra.queues.bus import Bus, LocalBus, notice_id
from quorate.infra.runtime import Runtime
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.errors import BlobError, BusError
from quorate.schemas.events import exposures_in
from quorate.schemas.exposure import Notice, notices
from quorate.schemas.messages import Ref, Task
from quorate.schemas.run_records import Commit, Final

NOTICE_S = 60.0
"""How long a worker may take to write a notice into its ledger."""

log = structlog.get_logger()


def send_notices(bus: Bus, last: Commit, by_site: Mapping[str, Notice]) -> None:
    """Leave each notice in its site's queue. Raises StoreError if the broker is away.

    Such a site may have left the federation, so the task lets it read nothing.
    """
    for site, notice in () if isinstance(bus, LocalBus) else by_site.items():
        task = Task(
            run=last.run,
            task_id=notice_id(last.version, site),
            kind="evaluate",
            base=last.version,
            seed=0,
            deadline_s=NOTICE_S,
            setting=Ref(blob=last.setting),
            notice=notice,
        )
        try:
            bus.send(task, site)
        except BusError:
            bus.backlog(site)  # raises in an outage, which the run waits out; else the site may have no key
            log.warning("a site was not told that the sums single it out", run=last.run, site=site)


def send_last_notices(bus: Bus, commits: Commits, final: Final | None) -> None:
    """At the end of a run, tell each exposed site that has not scored the final model. Raises BlobError, StoreError."""
    last = commits.last()
    if last is None or not any(found.site for found in last.descriptions):
        return
    events = commits.journal()
    scored = {e.client for e in events if (e.event, e.version) == ("evaluated", last.version)}
    has_finished = final is not None and final.status == "finished"
    told = {d.site for d in last.descriptions if has_finished and not scored.isdisjoint(d.clients)}
    untold = {site: notice for site, notice in notices(exposures_in(events)).items() if site not in told}
    send_notices(bus, last, untold)


def send_notices_without_loop(runtime: Runtime, run: str) -> None:
    """Do that for a run which no loop has ended, before a command withdraws its tasks. Raises StoreError."""
    commits = Commits(run, runtime.blobs)
    with suppress(BlobError, ValueError):  # a damaged or partly deleted run can be stopped too
        if commits.final() is None:
            send_last_notices(runtime.bus, commits, None)
