"""Tells the operator what the removal of a site means for the runs that have not ended. Never imports torch."""

import json
from collections.abc import Iterator, Mapping
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

from quorate.infra.settings import Settings
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import LARGEST_EXPERIMENT
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.errors import QuorateError
from quorate.schemas.waiting import WaitingEvent


@dataclass(frozen=True)
class OpenRun:
    """A run that has not ended. experiment: its values, or none if they are unknown."""

    name: str
    experiment: Mapping[str, Any]
    version: int = 0
    waiting: WaitingEvent | None = None

    def after_removal(self, site: str, *, is_key_holder: bool) -> str:
        """Return what becomes of the run; empty if the site has no part in it."""
        ends = f"ends with version {self.version}" if self.version else "fails, because it has no model yet"
        if is_key_holder:
            is_masked = self.experiment.get("secure_aggregation")
            return f"run {self.name} needs this key holder, so it {ends}" if is_masked else ""
        if self.waiting and site in self.waiting.sites:
            return f"run {self.name} waits for {site}. Unless it can go on without {site}, it now {ends}"
        if site in (self.experiment.get("sites") or ()):
            return f"run {self.name} includes {site}. It goes on as long as it can do without {site}, and then ends"
        return ""


def submitted_runs(spool: Spool) -> Iterator[OpenRun]:
    """Yield the open runs of the service, also those that wait for their turn. It asks no server."""
    for job in spool.jobs():
        with suppress(QuorateError, OSError):
            if not job.is_open() or job.is_cancelled():
                continue
            if progress := job.progress():
                yield OpenRun(job.name, progress.experiment.model_dump(), progress.version, progress.waiting_now())
            elif experiment := job.submission().experiment:
                yield OpenRun(job.name, experiment)


def stored_runs(settings: Settings) -> Iterator[OpenRun]:
    """Yield the open runs in the store, as far as it answers."""
    catalog = RunCatalog(settings)
    with suppress(QuorateError, OSError):
        for name in catalog.names():
            with suppress(QuorateError, ValueError):
                if not (run := catalog.summary(name)).has_ended:
                    experiment = json.loads(catalog.blobs.read(keys.experiment(name), limit=LARGEST_EXPERIMENT))
                    yield OpenRun(name, experiment, run.version, run.waiting)
