"""One line for a site's owner whenever a run begins, needs approval, pauses or ends. Never imports torch.

The lines come from the ledger, the kept models and the coordinator's notice, as the table of `quorate runs` does. So
they cover all processes of a site, and what has happened while it was off.
"""

import json
import time
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from typing import Any

from quorate.infra.disk.files import read_whole, write_whole
from quorate.infra.terminal.formatting import one_line, percent
from quorate.reports import site_runs
from quorate.reports.site_results import run_scores
from quorate.schemas.advice import Command, Flag
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import WEEK_S
from quorate.schemas.scores.headline import Headline
from quorate.schemas.site_records import SentRecord
from quorate.workers.governance._run_files import has_reached_end
from quorate.workers.governance.approvals import Approvals
from quorate.workers.governance.kept_results import KeptResults
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.run_states import RunNotice

FILE = ".told-endings"
"""Which endings the owner has been told, so that a restart does not repeat them."""

LARGEST = 2**20
KEPT_S = 2 * WEEK_S
"""How long after its last task a run can have news. The coordinator keeps its notice for so long."""

DELIVERY_S = 30.0
"""How long the final model of a finished run may take to arrive before the owner is told that it has not."""

ENDINGS = {
    "finished": "has finished",
    "undelivered": "has finished",
    "failed": "has failed",
    "cancelled": "was cancelled",
    "deleted": "was deleted at the coordinator",
}
"""The states of a run that has ended, in words. undelivered: this site lacks its final model."""


@dataclass(frozen=True)
class News:
    """What has become of a run, and the line that says so.

    state: running, approval, refused, paused, or an ending.
    """

    run: str
    state: str
    text: str


@dataclass(frozen=True)
class Told:
    """The last news of a run. at: Unix seconds."""

    state: str
    at: float


class SiteNews:
    """The news of the site with this private folder, since its owner was last told."""

    def __init__(self, private: Path) -> None:
        self._private = private
        self._ledger = Ledger(private)
        self._started = time.time()
        self._last: dict[str, SentRecord] = {}
        self._trained: dict[str, SentRecord] = {}
        self._began: dict[str, float] = {}
        self._lacking_since: dict[str, float] = {}
        self._told = self._read_told()

    def look(self) -> list[News]:
        """Return what is new. Call it just after the coordinator's notice was copied. Raises LedgerError."""
        self._read_ledger()
        is_first_start = self._told is None
        told = self._told = self._told or {}
        notice = RunNotice.kept(self._private)
        found: list[News] = []
        for run in self._last:
            before = told.get(run)
            state = self._state(run, notice, before)
            if state is None or not self._is_news(run, state, before):
                continue
            if not (is_first_start and state in ENDINGS and self._last[run].time.timestamp() < self._started):
                if state == "undelivered" and self._may_soon_arrive(run):
                    continue
                found += self._news(run, state, before)
            told[run] = Told(state, time.time())
            self._lacking_since.pop(run, None)
        if found or is_first_start:
            self._write_told(told)
        return found

    def _may_soon_arrive(self, run: str) -> bool:
        since = self._lacking_since.setdefault(run, time.monotonic())
        return self._last[run].what != "refusal" and time.monotonic() < since + DELIVERY_S

    def _read_ledger(self) -> None:
        for record in filter(lambda record: record.kind, self._ledger.new_records()):
            self._last[record.run] = record
            if record.kind == "train":
                self._trained[record.run] = record
            if record.what == "description":
                self._began[record.run] = record.time.timestamp()
        since = time.time() - KEPT_S
        self._last = {run: record for run, record in self._last.items() if record.time.timestamp() > since}

    def _state(self, run: str, notice: RunNotice, before: Told | None) -> str | None:
        """None if the site cannot tell."""
        records = [record for record in (self._trained.get(run), self._last[run]) if record]
        may_have_finished = notice.state(run) in ("finished", "deleted", "")  # a notice keeps only the latest runs
        if may_have_finished and has_reached_end(self._private, run, records):
            return "finished"
        if (ending := notice.ending(run)) in ENDINGS:
            return "undelivered" if ending == "finished" else ending
        own = site_runs.own_state(self._private, run, records)
        if own in (site_runs.WAITS, site_runs.REFUSED):
            return "approval" if own == site_runs.WAITS else "refused"
        if notice.is_paused(run):
            return "paused"
        has_worked = own == site_runs.UNDER_WAY and self._has_worked_since(run, before)
        return "running" if has_worked or (own and before and before.state == "paused") else None

    def _has_worked_since(self, run: str, before: Told | None) -> bool:
        return self._last[run].time.timestamp() > max(self._started, before.at if before else 0.0)

    def _is_news(self, run: str, state: str, before: Told | None) -> bool:
        """A run that has ended can be resumed, or deleted here or at the coordinator. Only the first is news."""
        if before is None:
            return True
        if before.state not in ENDINGS:
            return state != before.state
        if state not in ENDINGS:  # the ledger may still end with a refusal from before
            return state == "paused" or self._has_worked_since(run, before)
        if state in (before.state, "deleted") or (before.state, state) == ("finished", "undelivered"):
            return run in self._trained and self._trained[run].time.timestamp() > before.at
        return True

    def _news(self, run: str, state: str, before: Told | None) -> Iterator[News]:
        """A short run may have begun and ended between two looks."""
        was_open = before is not None and before.state in ("running", "paused")
        is_new = not was_open and self._began.get(run, 0.0) > max(self._started, before.at if before else 0.0)
        if is_new and state not in ("approval", "refused"):
            method = one_line(self._last[run].method, 80)
            with_method = f", with {method}" if method else ""
            yield News(run, "running", f"Run {run} has begun here{with_method}. To follow it: " + Command("runs"))
        if not (is_new and state == "running"):
            words = self._at_end(run, state) if state in ENDINGS else self._while_open(run, state)
            yield News(run, state, f"Run {run} " + words)

    def _while_open(self, run: str, state: str) -> str:
        if state == "approval":
            return "needs your approval. Next: " + Command("approve", run)
        if state == "paused":
            return "has paused; keep this site running." + self._model(run)
        if state == "refused":
            refusal = self._last[run].content
            if Approvals(self._private).is_refused(self._last[run].experiment):
                return "was refused by you. To take part after all: " + Command("approve", run)
            return f"was refused by this site: {one_line(refusal.get('message', ''), 300)}."
        return "goes on."

    def _at_end(self, run: str, state: str) -> str:
        last = self._last[run]
        if state == "finished":
            return "has finished." + (self._model(run, "Its model") or " Next: " + Command("runs"))
        if state != "undelivered":
            return f"{ENDINGS[state]}." + (self._model(run) or " This site has no model of it.")
        if last.what == "refusal":
            return "has finished without this site, which did not agree to it." + self._model(run)
        resend = "If it does not arrive, ask the coordinator for: " + Command("submit", Flag("resume", run))
        return "has finished, but its final model is not here yet. " + resend

    def _model(self, run: str, subject: str = "") -> str:
        """The model that the run's name stands for, its score and its command; empty if no trained one is here."""
        results = KeptResults(self._private)
        with suppress(ConfigError):  # the command says that a file is damaged
            if results.versions(run) and (version := results.current(run)):
                rows = list(run_scores(results, run))
                command = _command(results, run, version, rows)
                personal = _personal_score(rows, is_used=bool(results.predicting_owner(run)))
                return f" {subject or f'Version {version}'} is here{_score(rows)}{personal}. Next: " + command
        return ""

    def _read_told(self) -> dict[str, Told] | None:
        """None if there is no record, as after an upgrade. Runs that have ended before are then no news."""
        with suppress(OSError, ValueError, TypeError, AttributeError, RecursionError):
            stored = json.loads(read_whole(self._private / FILE, LARGEST))
            return {run: Told(str(state), float(at)) for run, (state, at) in stored.items()}
        return None

    def _write_told(self, told: dict[str, Told]) -> None:
        endings = {run: (one.state, one.at) for run, one in told.items() if one.state in ENDINGS and run in self._last}
        with suppress(OSError):  # a restart then repeats a line
            write_whole(self._private / FILE, json.dumps(endings).encode())


def _score(rows: list[dict[str, Any]]) -> str:
    """The headline on this site's images; empty if there is none."""
    headline = Headline(**rows[0]["headline"]) if rows else Headline()
    if headline.score is None:
        return ""
    zero_shot = "" if headline.zero_shot is None else f", against {percent(headline.zero_shot)} zero-shot"
    return f": at this site, {headline.name} {headline}{zero_shot}"


def _personal_score(rows: list[dict[str, Any]], *, is_used: bool) -> str:
    """The mean of the personal models. is_used: `predict` takes that of the site's only owner."""
    scores = [score for row in rows if (score := row.get("auc", row)["personal"]) is not None]
    if not scores:
        return ""
    models = "personal models have" if len(scores) > 1 else "personal model has"
    return f". Its {models} {percent(fmean(scores))}" + (", and predicts here" if is_used else "")


def _command(results: KeptResults, run: str, version: int, rows: list[dict[str, Any]]) -> str:
    kept = list(results.read(run, version).values())
    needs_owner = rows and (len(kept) > 1 or rows[0].get("scored_with") == "personal")
    owner = Flag("owner", rows[0]["owner"]) if needs_owner else ""
    if kept[0].setting.experiment.objective == "captions":
        return Command("search", run, "FOLDER", "TEXT", owner)
    return Command("predict", run, "IMAGES", owner)
