"""The runs that a site works for, or that wait for its owner, as its ledger shows them. Never imports torch."""

import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from rich.console import Console

from quorate.data.multimaps import lists_by_key
from quorate.infra.disk.file_status import exists
from quorate.infra.terminal.formatting import ago, table
from quorate.schemas.experiment import WEEK_S
from quorate.schemas.site_records import SentRecord
from quorate.schemas.withdrawals import REASONS
from quorate.workers.governance._run_files import QUIET_S, has_reached_end, split_record
from quorate.workers.governance.approvals import Approvals
from quorate.workers.governance.ledger import Ledger
from quorate.workers.governance.questions import Questions
from quorate.workers.governance.run_states import RunNotice, is_stale

WAITS, QUIET, REFUSED = "waits for approval", "paused or stopped", "refused"
UNDER_WAY, PAUSED, UNKNOWN = "under way", "paused", "unknown: site offline"
ENDED = {words: reason for reason, words in REASONS.items() if reason != "needless"}
"""The state of a run that has stopped a task here, by the words in the ledger."""


@dataclass(frozen=True)
class OpenRun:
    """A run whose last version the site lacks. version, last: of its latest task; the time is in Unix seconds."""

    name: str
    state: str
    version: int
    last: float


def open_runs(private: Path) -> Iterator[OpenRun]:
    """Those that have sent a task within the last week, which is how long a run may pause. Raises LedgerError."""
    kept, since = Ledger(private).records(lambda _: None), time.time() - WEEK_S
    sent = lists_by_key((record.run, record) for record in kept if record.kind and record.time.timestamp() > since)
    notice = RunNotice.kept(private)
    is_offline = is_stale(private)
    for run, records in sorted(sent.items()):
        if state := own_state(private, run, records):
            if ending := notice.ending(run):
                state = f"{REFUSED}, {ending}" if state == REFUSED else ending
            elif is_offline and state == UNDER_WAY:  # the run may have paused for this very site
                state = UNKNOWN
            elif not is_offline and notice.is_paused(run) and state in (UNDER_WAY, QUIET):
                state = PAUSED
            yield OpenRun(run, state, records[-1].version or 0, records[-1].time.timestamp())


def print_open_runs(runs: Sequence[OpenRun], console: Console) -> None:
    """Print them as a table."""
    rows = [(run.name, run.state, str(run.version), ago(run.last)) for run in runs]
    console.print(table(("run", "state", "version", "last task"), rows, left=2))


def own_state(private: Path, run: str, records: Sequence[SentRecord]) -> str:
    """The state of a run by its lines of the ledger. Empty if it has ended here, or was deleted."""
    last, approvals = records[-1], Approvals(private)
    if last.what == "refusal" and (approvals.is_refused(last.experiment) or not last.content.get("pending")):
        return REFUSED
    is_recent, split = time.time() - last.time.timestamp() < QUIET_S, split_record(private, run)
    if last.what == "refusal" and not is_recent:  # a run that waits asks every 30 s
        return QUIET
    if last.what == "refusal":
        is_answered = approvals.is_covered(last.experiment) and not Questions(private).unanswered(last.experiment, run)
        return "approved" if is_answered else WAITS
    if last.what == "failure" and is_recent and not last.stop_reason:
        return "last task failed"
    if not (exists(split) or exists(split.with_suffix(".draft"))) or has_reached_end(private, run, records):
        return ""
    return ENDED.get(last.stop_reason, UNDER_WAY if is_recent else QUIET)
