"""Gathers what a coordinator knows of its runs, its sites and its disk, to say who has to act. Never imports torch.

It only reads, because neither the spool nor Valkey takes a write while the disk is full.
"""

import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from pathlib import Path
from typing import TYPE_CHECKING, Any

from quorate.infra.disk.disk_space import room_if_full
from quorate.infra.disk.file_status import exists
from quorate.infra.local.own_servers import OwnServers
from quorate.infra.settings import Settings
from quorate.infra.terminal.formatting import counted, size
from quorate.orchestrator.monitoring.actions import Action, actions, after_failure
from quorate.orchestrator.service.spool import Job, Spool
from quorate.orchestrator.storage.run_folder import FOLDER, REPORT, read_report
from quorate.schemas.advice import Command, Either, advise
from quorate.schemas.errors import QuorateError
from quorate.schemas.experiment import WEEK_S
from quorate.schemas.waiting import COORDINATOR, Trouble

if TYPE_CHECKING:
    from quorate.infra.sites.status import SiteStatus

NO_ROOM = "room on the coordinator's disk"


def obstacle(spool: Spool, job: Job) -> str:
    """What an open job waits for while no loop works on it; empty if one does, or will in a moment."""
    frozen = job.frozen_loop()
    if job.has_loop() and not (frozen or job.problem()):
        return ""
    service = spool.service()
    if service is None:
        return advise("the service, which does not run ({} starts it)", Either(Command("up"), Command("service")))
    if need := service.lacks(job.submission()):
        return str(need)
    if problem := job.problem() or (frozen and "its loop is frozen"):
        return f"a restart ({problem})"
    is_full = sum(other.has_loop() for other in spool.jobs()) >= service.max_runs
    return f"its turn (the service takes {counted(service.max_runs, 'run')} at a time)" if is_full else ""


def actions_here(spool: Spool, settings: Settings) -> list[Action]:
    """Who has to do what for the coordinator of this folder. What cannot be read is left out."""
    signs = " and ".join(_signs_of_full_disk(spool, settings))
    disks = {COORDINATOR: f"{signs}, so runs cannot go on"} if signs else {}
    troubles = dict(_troubles(spool, _removed_sites(settings)))
    statuses = _statuses(settings)
    protocols = {site.name: site.wire for site in statuses}
    faults = {site.name: site.disk_fault for site in statuses if site.disk_fault}
    return [*actions(troubles, protocols, disks, undecided=_undecided(statuses), faults=faults), *_failures(spool)]


def undecided_sites(settings: Settings) -> set[str]:
    """The sites that wait until their owners have chosen or confirmed their protection."""
    return _undecided(_statuses(settings))


def _undecided(statuses: "list[SiteStatus]") -> set[str]:
    return {site.name for site in statuses if site.state == "waiting"}


def _failures(spool: Spool) -> Iterator[Action]:
    """A failed run counts for a week, unless its experiment is submitted again afterwards."""
    experiments, last_submitted = dict[Job, str](), defaultdict[str, float](float)
    for job in spool.jobs():
        with suppress(QuorateError, OSError):
            name = experiments[job] = _trained_experiment(job)
            last_submitted[name] = max(last_submitted[name], job.submission().at)
    for job, name in experiments.items():
        with suppress(QuorateError, OSError):
            reason = name and _why_failed(job)
            if reason and last_submitted[name] <= max(job.ended_at(), job.submission().at):
                yield after_failure(job.name, reason)


def _trained_experiment(job: Job) -> str:
    """Its name. Empty for `evaluate --at`, which tells its caller of a refusal and leaves nothing to mend."""
    values: Any = job.submission().experiment
    if values is None:  # it was resumed
        progress = job.progress()
        values = progress.experiment.model_dump() if progress else {}
    return "" if values.get("evaluate", {}).get("all_images") else str(values.get("name") or job.name)


def _why_failed(job: Job) -> str:
    ending, report = job.ending(), (FOLDER / job.name / REPORT).absolute()
    if ending is None or job.is_cancelled() or job.ended_at() < time.time() - WEEK_S:
        return ""
    if ending.error and not (exists(report) and report.stat().st_mtime > job.ended_at()):  # else resumed by hand
        return ending.error
    return _failure_in(report, report.stat().st_mtime_ns)


@lru_cache(maxsize=1024)
def _failure_in(file: Path, _written_ns: int) -> str:
    report = read_report(file)
    return report.reason if report.status == "failed" else ""


def _signs_of_full_disk(spool: Spool, settings: Settings) -> Iterator[str]:
    own = OwnServers.of(settings)
    free = room_if_full(own.folder) if own else None
    if free is not None or (free := room_if_full(spool.folder, holds_store=False)) is not None:
        yield f"only {size(free)} are free"
    if not settings.state.startswith("file:"):
        from quorate.infra.sites.status import has_no_room  # noqa: PLC0415 (it loads Redis's client)

        if has_no_room(settings):
            yield "Valkey refuses writes"


def _troubles(spool: Spool, removed: frozenset[str]) -> Iterator[tuple[str, dict[str, Trouble]]]:
    """A run that has no loop does not know yet which sites were removed."""
    for job in spool.jobs():
        with suppress(QuorateError, OSError):
            if job.is_open() and not job.is_cancelled() and (progress := job.progress()):
                waits = job.has_loop() or spool.service()  # a stopped coordinator waits for nobody
                troubles = {site: t for site, t in progress.troubles.items() if site not in removed}
                yield job.name, {site: t for site, t in troubles.items() if waits or t.kind != "absence"}


def _removed_sites(settings: Settings) -> frozenset[str]:
    if not settings.keys:
        return frozenset()
    from quorate.infra.access.keyring import LiveKeyring  # noqa: PLC0415 (it loads the library for signatures)

    with suppress(QuorateError):
        return LiveKeyring(Path(settings.keys)).removed()
    return frozenset()


def _statuses(settings: Settings) -> "list[SiteStatus]":
    if not settings.keys:
        return []
    from quorate.infra.sites.status import site_statuses  # noqa: PLC0415

    with suppress(QuorateError, OSError):
        return site_statuses(settings)
    return []
