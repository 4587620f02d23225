"""The table of sites."""

import time
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import replace

from quorate.infra.sites.status import SiteStatus
from quorate.infra.terminal.formatting import ago
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.errors import ConfigError, QuorateError
from quorate.schemas.events import StartedEvent, first, held_versions
from quorate.schemas.from_events.timeline import RunTimeline

HEAD = ("site", "state", "last seen", "version", "device", "waiting tasks", "keys")

SEARCHED = 20
"""The most journals that are read to find the sites' models."""


def cells(status: SiteStatus) -> list[str]:
    """The texts of a site below HEAD."""
    seen = ago(None if status.silent_s is None else time.time() - status.silent_s)
    waiting = "-" if status.waiting is None else str(status.waiting)
    return [status.name, status.state, seen, status.version or "-", status.device or "-", waiting, str(status.keys)]


def cells_with_model(status: SiteStatus) -> list[str]:
    """The same, and the newest model that it has."""
    return [*cells(status), status.model or "-"]


def with_work(row: Sequence[str], work: str) -> list[str]:
    """The row with what the site does, after its state."""
    return [*row[:2], work, *row[2:]]


def newest_runs(catalog: RunCatalog) -> list[RunTimeline]:
    """The runs that can be read, the one with the latest event first."""
    runs = []
    with suppress(QuorateError, OSError):
        for name in catalog.names():
            with suppress(ConfigError):
                runs.append(catalog.summary(name))
    return sorted(runs, key=lambda run: -(run.last or 0.0))


def with_models(sites: Sequence[SiteStatus], catalog: RunCatalog, runs: Sequence[RunTimeline]) -> list[SiteStatus]:
    """The sites with the model that each has from the first of these runs that has given it one."""
    models: dict[str, str] = {}
    for run in runs[:SEARCHED]:
        if all(site.name in models for site in sites if site.role == "site"):
            break
        with suppress(QuorateError, OSError):
            events = catalog.events(run.run)
            held = held_versions(events, first(events, StartedEvent).experiment.get("sites") or ())
            held |= run.waiting.models if run.waiting else {}
            for site in sites:
                name, _, version = site.model.partition("@")
                if name == run.run:  # it may have got that after the run's end
                    held[site.name] = max(int(version), held.get(site.name, 0))
            models = {site: f"{run.run}@{version}" for site, version in held.items()} | models
    return [replace(site, model=models.get(site.name, "")) for site in sites]
