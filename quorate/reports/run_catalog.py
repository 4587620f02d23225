"""Finds runs: finished ones in `runs/`, others in the stores. It only reads, so another process may own the run.

Never imports torch.
"""

import contextlib
import json
import re
from collections.abc import Callable, Iterator
from functools import cached_property
from pathlib import Path
from typing import Any, TypeVar

from pydantic import ValidationError

from quorate.infra.clock import WallClock
from quorate.infra.disk.file_status import exists
from quorate.infra.local.frozen_processes import is_frozen
from quorate.infra.object_store.blobs import BlobStore
from quorate.infra.runtime import connect_blobs, connect_state, connect_stream
from quorate.infra.settings import Settings
from quorate.infra.state_store.state import StateStore
from quorate.infra.state_store.stream import Entry
from quorate.orchestrator.outcome.absences import saved_report
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import LARGEST_EXPERIMENT, Commits, JournalReader
from quorate.orchestrator.storage.journal import read_ends, read_journal, read_short_names
from quorate.orchestrator.storage.lease import LEASE_S, last_holder, local_process
from quorate.orchestrator.storage.more_versions import is_resumable
from quorate.orchestrator.storage.outages import warn_once
from quorate.orchestrator.storage.run_folder import FOLDER, REPORT, read_report
from quorate.orchestrator.storage.run_listing import runs_with
from quorate.orchestrator.storage.waiting import read_waiting
from quorate.protection.choice import promise_of, protection_label
from quorate.reports.timeline import OpenRound, TimelineBuilder, without_delayed
from quorate.schemas.advice import Command
from quorate.schemas.errors import (
    BlobError,
    BlobMissing,
    BlobUnavailable,
    ConfigError,
    ListingIncomplete,
    SettingsError,
    StoreError,
)
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.protection import why_all_wait
from quorate.schemas.from_events.short_names import short_names_in
from quorate.schemas.from_events.timeline import RunOwner, RunTimeline, TimelineRound
from quorate.schemas.from_events.version_scores import VersionScores, newest_scores, scores_of
from quorate.schemas.report import Report
from quorate.schemas.run_records import Commit, Event
from quorate.schemas.validation_errors import error_text

SEARCHED = 50
"""The most commits that are read to find the latest accuracy."""

T = TypeVar("T")


class RunCatalog:
    """All runs that the settings lead to. problem: why the owner of a run, or other runs, are unknown."""

    def __init__(self, settings: Settings) -> None:
        self.settings = settings
        self.problem = ""
        self._journals, self._builder, self._built = JournalReader(), TimelineBuilder(), 0

    @cached_property
    def blobs(self) -> BlobStore:
        """The object store. Finished runs in `runs/` are shown without connecting to it."""
        return connect_blobs(self.settings, warn_once)

    @cached_property
    def state(self) -> StateStore:
        """The state store."""
        return connect_state(self.settings, warn_once)

    def names(self) -> list[str]:
        """The names of all runs, sorted. Raises BlobError if the store does not answer and `runs/` is empty too."""
        finished, stored = set(runs_with(REPORT, FOLDER)), set[str]()
        try:
            for key in self.blobs.keys("runs/"):
                stored.update(re.findall(r"^runs/([^/]+)/experiment\.json$", key))
        except ListingIncomplete as e:
            self.problem = str(e)
        except BlobUnavailable as e:
            if not finished:
                raise
            self.problem = str(e)
        return sorted(name for name in stored | finished if keys.is_run_name(name))

    def timeline(self, name: str) -> RunTimeline:
        """A run with all its rounds. Raises ConfigError if there is no run with that name."""
        if self._is_saved(name):
            return saved_timeline(FOLDER / name)
        versions = self._last_version(name)
        commit, builder = self._committed(Commits(name, self.blobs))
        owner = self._owner(name)
        opened = self._open_round(name, commit) if commit and not builder.finished else None
        versions += builder.first_version
        return self._with_state(_timeline(name, builder, owner=owner, open=opened, versions=versions))

    def summary(self, name: str) -> RunTimeline:
        """A run without its rounds, which is quick even for a run with many versions."""
        if self._is_saved(name):
            builder = TimelineBuilder(read_ends(FOLDER / name))
            return _timeline(name, builder, report=saved_report(FOLDER / name))
        versions, commits = self._last_version(name), Commits(name, self.blobs)
        last, final = commits.last(), commits.final()
        events = commits.beginning() if last else []
        versions += last.restart.version if last and last.restart else 0
        for journal in (stored.journal for stored in (last, final) if stored):
            events = [*events, *commits.events(journal)[-1:]]
        timeline = _timeline(name, TimelineBuilder(events), owner=self._owner(name), versions=versions)
        return self._with_state(timeline.model_copy(update={"version": last.version if last else 0}))

    def has_ended(self, name: str) -> bool:
        """Whether a run has ended; False if the state store does not say. Raises ConfigError if there is none."""
        return self._owner(name) is None and not self.problem and self.summary(name).has_ended

    def latest_scores(self, run: RunTimeline) -> VersionScores | None:
        """The newest scores of a run, also if they lack some owners. Raises ConfigError."""
        if run.report:
            return newest_scores(Evaluations(read_journal(FOLDER / run.run)))
        commits = Commits(run.run, self.blobs)
        if (last := commits.last()) is None:
            return None
        known = Evaluations([*commits.beginning(), *_newest_events(commits, last)])
        known.clients |= {name: split.model_dump() for d in last.descriptions for name, split in d.clients.items()}
        return newest_scores(known)

    def is_delivered(self, run: RunTimeline) -> bool:
        """Whether a run without a report has its last version and the scores, and lacks only the verdict."""
        return bool(Commits(run.run, self.blobs).early_events(run.version))

    def events(self, name: str) -> list[Event]:
        """The committed events of a run. Raises ConfigError if there is no run with that name."""
        if self._is_saved(name):
            return read_journal(FOLDER / name)
        self._last_version(name)
        return self._journals.journal(Commits(name, self.blobs))

    def short_names(self, name: str) -> dict[str, str]:
        """Return the names by which people know the owners of a run, by id."""
        if exists(FOLDER / name / REPORT):
            return read_short_names(FOLDER / name)
        return short_names_in(Commits(name, self.blobs).beginning())

    def _is_saved(self, name: str) -> bool:
        """Whether `runs/` has the result of a run, which has not been resumed since it failed."""
        if not exists(FOLDER / name / REPORT):
            return False
        try:
            report = read_report(FOLDER / name / REPORT)
        except ConfigError:  # whoever reads the folder says what is wrong with it
            return True
        if is_resumable(report.code):
            with contextlib.suppress(BlobError, SettingsError):
                self.blobs.read(keys.experiment(name), limit=LARGEST_EXPERIMENT)
                return Commits(name, self.blobs).final() is not None
        return True

    def _with_state(self, run: RunTimeline) -> RunTimeline:
        """The run with what keeps it; or as cancelled, if that was asked for and no loop is there to record it."""
        if run.has_ended:
            return run
        if run.owner and (pid := local_process(run.owner.name)) and is_frozen(pid):
            reason = f"its loop is frozen: `kill -CONT {pid}` lets it go on"
            return run.model_copy(update={"status": "unfinished", "reason": reason})
        if run.owner:
            return self._with_waiting(run)
        if self._try(lambda: self.state.flagged(run.run, "cancel")):
            return run.model_copy(update={"status": "cancelled", "reason": f"run {run.run} was cancelled"})
        if loop := self._try(lambda: last_holder(self.state, run.run)):
            return run.model_copy(update={"reason": f"its loop {loop} has lost its lease, so it hangs or was killed"})
        return run

    def _with_waiting(self, run: RunTimeline) -> RunTimeline:
        waiting = self._try(lambda: read_waiting(self.state, run.run, run.version))
        opened = without_delayed(run.open, waiting.simulated) if run.open and waiting else run.open
        pause = {"status": "paused", "reason": waiting.pause} if waiting and waiting.pause else {}
        return run.model_copy(update={"waiting": waiting, "open": opened, **pause})

    def _committed(self, commits: Commits) -> tuple[Commit | None, TimelineBuilder]:
        """The last commit and the rounds up to it. A running loop may commit in between: then read again."""
        while True:
            last, builder = commits.last(), self._build(self._journals.journal(commits))
            if last is None or last.version == max(builder.closed, default=0):
                return last, builder

    def _build(self, events: list[Event]) -> TimelineBuilder:
        """The rounds of these events. The live page asks again and again, so only the new ones are sorted in."""
        if not (0 < self._built <= len(events) and events[self._built - 1] is self._builder.last):
            self._builder, self._built = TimelineBuilder(), 0
        for event in events[self._built :]:
            self._builder.add(event)
        self._built = len(events)
        return self._builder

    def _last_version(self, name: str) -> int:
        """The version with which the run should end, or 0 if the experiment cannot be read."""
        try:
            text = self.blobs.read(keys.experiment(name), limit=LARGEST_EXPERIMENT)
        except BlobMissing:
            raise ConfigError(f"there is no run {name!r}", hint=Command("runs") + " lists them") from None
        try:
            return int(json.loads(text)["rounds"]["versions"])
        except ValueError, KeyError, TypeError, RecursionError:
            return 0  # written by another version of Quorate, but the rest of the run can be shown

    def _owner(self, name: str) -> RunOwner | None:
        lease = self._try(lambda: self.state.owner(name))
        if lease is None:
            return None
        owner, ends_in_s = lease
        return RunOwner(name=owner, silent_s=None if ends_in_s is None else round(max(0.0, LEASE_S - ends_in_s), 1))

    def _open_round(self, name: str, last: Commit) -> TimelineRound:
        entries = None
        if not self.settings.state.startswith("file:"):  # only the process that owns a stream in a file may open it
            entries = self._try(lambda: list(self._entries(name, last.cursor)))
        return OpenRound.after(last, entries or ()).round()

    def _entries(self, name: str, cursor: str) -> Iterator[Entry]:
        stream, _ = connect_stream(self.settings, WallClock(), warn_once)
        while entries := stream.read(name, cursor, until=0.0):
            yield from entries
            cursor = entries[-1].id

    def _try(self, question: Callable[[], T]) -> T | None:
        """The answer of a store, or None. After the first failure, no store is asked again."""
        if self.problem:
            return None
        try:
            return question()
        except StoreError as e:
            self.problem = str(e)
            return None


def _newest_events(commits: Commits, last: Commit) -> list[Event]:
    """The evaluations in the last commits, back to the newest version that has scores."""
    final = commits.final()
    events = commits.events(final.journal) if final else commits.early_events(last.version)
    found = [event for event in events if event.event == "evaluated"]
    for key in list(commits.blobs.keys(keys.versions(commits.run)))[: -SEARCHED - 1 : -1]:
        if any("accuracy" in event.facts and event.version >= keys.commit_version(key) for event in found):
            break
        found = [event for event in commits.events(commits.journal_of(key)) if event.event == "evaluated"] + found
    return found


def saved_timeline(folder: Path) -> RunTimeline:
    """The run whose result is in a folder, with all its rounds. Raises ConfigError."""
    report = saved_report(folder)
    return _timeline(report.run, TimelineBuilder(read_journal(folder)), report=report)


def _timeline(
    name: str, builder: TimelineBuilder, *, report: Report | None = None, open: TimelineRound | None = None, **more: Any
) -> RunTimeline:
    experiment, end, known = builder.start.experiment, report or builder.end, builder.evaluations
    try:
        rounds, opened = builder.rounds(), builder.with_news(open) if open else builder.failed_round()
        paces, scores = builder.pacing.paces(), [scores_of(known, version) for version in sorted(known.accuracies)]
    except ValidationError as e:
        message = f"the journal of {name} is inconsistent: {error_text(e, TimelineRound)}"
        raise ConfigError(message, hint=Command("audit", name)) from None
    version = report.version if report else rounds[-1].version if rounds else 0
    versions = builder.versions or experiment.get("rounds", {}).get("versions")
    return RunTimeline(
        run=name,
        status=end.status if end else "running" if more.get("owner") else "unfinished",
        reason=end.reason if end else "",
        cause=builder.end.cause if builder.end else "",
        method=experiment.get("method", {}).get("name", ""),
        protection=promise_of(builder.start.with_split_numbers(bool(report and report.split_numbers))),
        protection_label=protection_label(experiment),
        why_all_wait=why_all_wait(experiment, known),
        version=version,
        clients=len(known.clients),
        began=builder.started.wall if builder.started else None,
        last=builder.last.wall if builder.last else None,
        rounds=rounds,
        open=opened,
        report=report,
        participants={owner: known.site_of(owner) for owner in known.clients},
        silent=tuple(sorted(known.silent_sites())),
        scores=tuple(filter(None, scores)),
        pace=paces,
        incidents=tuple(builder.incidents.lines(paces)),
        **{"versions": version if versions is None else builder.first_version + versions, **more},
    )
