"""Reads the state of a federation again and again, in the background, so that a dead store holds up no request."""

import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field, replace
from math import inf
from pathlib import Path

from pydantic import ValidationError

from quorate.infra.access.key_folder import KeyFolder
from quorate.infra.settings import Settings
from quorate.infra.sites._classes import announced_terms
from quorate.infra.sites._expiry import expiry_warning
from quorate.infra.sites._moves import move_warning
from quorate.infra.sites.status import SiteStatus, site_statuses
from quorate.orchestrator.monitoring.actions import CHOOSE, RESTART, Action, lines_of
from quorate.orchestrator.service.overview import actions_here
from quorate.orchestrator.service.spool import Spool
from quorate.orchestrator.storage.outages import TRANSIENT
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.advice import Command, Flag, advise
from quorate.schemas.disk_faults import DiskFault
from quorate.schemas.errors import QuorateError
from quorate.schemas.from_events.short_names import shortened
from quorate.schemas.from_events.timeline import RunTimeline
from quorate.schemas.site_terms import SiteTerms
from quorate.status import run_rows, site_rows
from quorate.status.grid import Grid, grid_of
from quorate.status.run_rows import Row

WAIT_S = 2.0
"""How long a request waits for new data before it takes the last ones."""
SILENT_S = 8.0
"""How long the stores may take for one tiny request each."""
REST = 4
"""The pause after a reading is this multiple of its CPU time, so that watching takes at most a fifth of a core."""
ENDED_S = 30.0
"""What is known of a run that has ended this long ago is kept for as long."""
GRIDS = 8
"""The most running runs that get a grid."""
CURES = {"offline": "start the site", "hung": RESTART, "waiting": CHOOSE, "invited": "join with the invitation"}
CURES |= {fault.value: fault.cure for fault in DiskFault}
"""By the state of a site, what its owner has to do before it can work."""


@dataclass(frozen=True)
class Detail:
    """A run with its grid. Owners have their short names."""

    row: Row
    run: RunTimeline
    grid: Grid


@dataclass(frozen=True)
class Snapshot:
    """What was read. at: when the runs were, in Unix seconds; None before that has worked.

    stored: the runs that have a report or a journal. problems: what could not be read.
    is_store_silent: a store holds up the next reading.
    """

    at: float | None = None
    to_do: list[str] = field(default_factory=list)
    sites: list[SiteStatus] = field(default_factory=list)
    terms: dict[str, SiteTerms] = field(default_factory=dict, kw_only=True)
    rows: list[Row] = field(default_factory=list)
    details: list[Detail] = field(default_factory=list)
    stored: frozenset[str] = frozenset()
    problems: list[str] = field(default_factory=list)
    is_store_silent: bool = False


class StoreProbe:
    """Tells a store that does not answer from a reading that is slow because the machine is busy."""

    def __init__(self, settings: Settings) -> None:
        self._catalog, self._thread = RunCatalog(settings), threading.Thread()
        self._asked_at = inf

    def is_silent(self) -> bool:
        """Whether a tiny request has been open for too long. If none is open, it sends one."""
        if not self._thread.is_alive():
            self._thread, self._asked_at = threading.Thread(target=self._ask, daemon=True), time.monotonic()
            self._thread.start()
        return time.monotonic() > self._asked_at + SILENT_S

    def _ask(self) -> None:
        with suppress(QuorateError, OSError):  # the reading meets the same error, and reports it
            self._catalog.state.flagged("probe", "cancel")
            list(self._catalog.blobs.keys("probe/"))


class Snapshots:
    """The snapshots of the coordinator in this folder. Nothing is read while nobody asks."""

    def __init__(self, settings: Settings) -> None:
        self._settings, self._spool, self._catalog = settings, Spool(), RunCatalog(settings)
        self._latest, self._next_at = Snapshot(), 0.0
        self._lock, self._reader = threading.Lock(), threading.Thread()
        self._probe = StoreProbe(settings)
        self._ended: dict[str, tuple[float, Row]] = {}
        self._models: tuple[object, dict[str, str]] = None, {}
        self._catalogs: dict[str, RunCatalog] = {}  # each keeps the journal of one run

    def latest(self) -> Snapshot:
        """A new snapshot, or the last one if reading takes too long."""
        with self._lock:
            if not self._reader.is_alive() and time.monotonic() >= self._next_at:
                self._reader = threading.Thread(target=self._read, name="snapshot", daemon=True)
                self._reader.start()
        if self._reader.is_alive():
            self._reader.join(WAIT_S)
        with self._lock:
            return replace(self._latest, is_store_silent=self._reader.is_alive() and self._probe.is_silent())

    def _read(self) -> None:
        """If a store fails, the runs stay as they were. Who has to act is still read: the disk may be full."""
        to_do, problems, warnings = actions_here(self._spool, self._settings), list[str](), list[str]()
        found = self._latest
        try:
            if self._settings.keys:
                keys = Path(self._settings.keys)
                found = replace(found, sites=site_statuses(self._settings, KeyFolder(keys).sites()))
                reached = [site.name for site in found.sites if site.state != "unknown"]
                found = replace(found, terms=announced_terms(self._settings, reached))
                warnings += filter(None, (expiry_warning(keys), move_warning(keys)))
            if any(site.state == "unknown" for site in found.sites):
                problems.append("Redis does not answer or cannot write, so the state of the sites is unknown")
            found = self._with_runs(found, to_do, problems)
        except (QuorateError, OSError) as e:
            problems.append(str(e))
        to_do += run_rows.actions_of(found.rows, self._settings)
        found = replace(found, problems=problems)
        self._latest = replace(found, to_do=[*lines_of(to_do), *self._holdups(found, to_do), *warnings])
        self._next_at = time.monotonic() + REST * time.thread_time()

    def _holdups(self, found: Snapshot, known: list[Action]) -> Iterator[str]:
        """What keeps runs from going on, although no loop says so: it does not know yet, or there is none."""
        absent = {site.name: CURES[site.state] for site in found.sites if site.state in CURES}
        for run in (detail.run for detail in found.details if detail.row.run.has_loop):
            named = {action.who for action in known if action.run == run.run or action.kind == "disk"}
            for site in sorted((absent.keys() - named).intersection(run.waiting.sites if run.waiting else ())):
                yield f"to do at {site}: {absent[site]}, because run {run.run} waits for it"
            if run.status == "unfinished" and not found.problems:
                yield f"run {run.run} has no loop that answers: it is starting, or it hangs"
        for row in found.rows if not found.problems else ():
            if row.run.status == "unfinished" and (line := self._why_unfinished(row)):
                yield line

    def _why_unfinished(self, row: Row) -> str:
        """Empty for a submitted run that only waits for its turn."""
        name, job = row.run.run, self._spool.job(row.run.run)
        with suppress(QuorateError, OSError):  # it may have been deleted since its row was read
            if not job.is_open() and row.run.owner:
                return f"run {name}: {row.run.reason}"
            if not job.is_open():
                return advise(
                    "run {} was interrupted{}: `{}` or `{}`",
                    name,
                    f" ({row.run.reason})" if row.run.reason else "",
                    Command("run", Flag("resume", name)),
                    Command("cancel", name),
                )
            if self._spool.service() is None or job.problem() or job.frozen_loop():
                return f"run {name} {row.remark}"
        return ""

    def _with_runs(self, found: Snapshot, to_do: list[Action], problems: list[str]) -> Snapshot:
        self._catalog.problem, rows, details = "", [], []
        stored = frozenset(self._catalog.names())
        for name in sorted(stored | {job.name for job in self._spool.jobs()}):
            with _noting(name, problems):
                rows.append(self._row(name, to_do, is_stored=name in stored))
        if self._catalog.problem and _has_lost_sight(found, rows, stored):
            problems.append(self._catalog.problem)
            return found
        rows.sort(key=lambda row: (not row.run.has_loop, -(row.run.began or time.time())))
        for row in _with_grids([row for row in rows if row.run.run in stored]):
            with _noting(row.run.run, problems):
                details.append(self._detail(row))
        self._catalogs = {detail.run.run: self._catalogs[detail.run.run] for detail in details}
        rows = [next((detail.row for detail in details if detail.run.run == row.run.run), row) for row in rows]
        problems += sorted({catalog.problem for catalog in (self._catalog, *self._catalogs.values())} - {""})
        sites = self._with_models(found.sites, rows, details)
        return replace(found, at=time.time(), sites=sites, rows=rows, details=details, stored=stored)

    def _with_models(self, sites: list[SiteStatus], rows: list[Row], details: list[Detail]) -> list[SiteStatus]:
        """The journals are long. So they are read again only when a site or a run has moved on."""
        by_name = {row.run.run: row.run for row in rows} | {detail.run.run: detail.run for detail in details}
        runs = sorted(by_name.values(), key=lambda run: -(run.last or 0.0))
        held = [run.waiting.models for run in runs if run.waiting]
        basis = [(site.name, site.model) for site in sites], [(run.run, run.last, run.status) for run in runs], held
        if basis != self._models[0]:
            self._models = basis, {site.name: site.model for site in site_rows.with_models(sites, self._catalog, runs)}
        return [replace(site, model=self._models[1][site.name]) for site in sites]

    def _row(self, name: str, to_do: list[Action], *, is_stored: bool) -> Row:
        now = time.time()
        self._ended = {run: kept for run, kept in self._ended.items() if now < kept[0] + ENDED_S}
        if name in self._ended and not self._spool.job(name).is_open():
            return self._ended[name][1]
        row = run_rows.row_of(self._catalog, self._spool, name, to_do, is_stored=is_stored)
        if row.run.has_ended and (row.run.last or now) < now - ENDED_S:
            self._ended[name] = now, row
        return row

    def _detail(self, row: Row) -> Detail:
        if known := next((d for d in self._latest.details if d.row == row and d.run.has_ended), None):
            return known
        name = row.run.run
        catalog = self._catalogs.setdefault(name, RunCatalog(self._settings))
        catalog.problem = ""
        run = shortened(catalog.timeline(name), catalog.short_names(name))
        if row.run.report is None and run.scores and run.scores[-1].version >= (row.scored_version or 0):
            row = row.with_scores(run.scores[-1])  # the table must agree with the curve, which was read after it
        return Detail(row, run, grid_of(run))


def _has_lost_sight(before: Snapshot, now: list[Row], stored: frozenset[str]) -> bool:
    """Whether a run that was running is gone or has no loop. That is how it looks while a store does not answer."""
    visible = {row.run.run for row in now if row.run.status != "unfinished"} & stored
    return any(row.run.has_loop and row.run.run in before.stored - visible for row in before.rows)


def _with_grids(rows: list[Row]) -> list[Row]:
    """The runs that have a loop, and of the others the one with the latest event."""
    running = [row for row in rows if row.run.has_loop]
    others = sorted((row for row in rows if not row.run.has_loop), key=lambda row: row.run.last or 0.0)
    return running[:GRIDS] + others[-1:]


@contextmanager
def _noting(run: str, problems: list[str]) -> Iterator[None]:
    """Note a run that cannot be read, which must not hide the others. An outage concerns all, and is raised."""
    try:
        yield
    except TRANSIENT:
        raise
    except (QuorateError, ValidationError) as e:
        problems.append(f"{run}: {e}")
