"""What has become of each owner in each version of a run, up to the open round.

A task is named after the version that it starts from, so Celery Flower's `v17` is in column 18.
"""

from collections.abc import Iterator
from dataclasses import dataclass

from quorate.infra.terminal.formatting import percent
from quorate.reports.html.data import outcomes
from quorate.schemas.from_events.timeline import RunTimeline, TimelineRound
from quorate.schemas.report import Pace
from quorate.schemas.scores.headline import Measure

VERSIONS = 30
"""How many of the last versions are shown."""
UNFOLDED = 16
"""With more owners, those that hold the run up come first, and the others are folded away."""
RECENT = 3
"""For so many versions, an owner that was lost stays ahead of the others."""

MEANINGS = {
    "counted": "counted",
    "late": "counted late",
    "working": "working",
    "asked": "asked, not begun",
    "unread": "not known until the key holder answers",
    "without": "closed without it",
    "lost": "lost",
    "rejected": "rejected",
}
"""The states of a cell, with their words in the legend."""
_URGENT = ("lost", "rejected", "asked", "working")
_NOT_JOINED = {"approval": "has not approved the run", "refusal": "takes no part"}


@dataclass(frozen=True)
class Cell:
    """An owner in a version. state: one of MEANINGS; empty if it was not in the round. reason: of a loss."""

    version: int
    state: str = ""
    reason: str = ""


@dataclass(frozen=True)
class OwnerRow:
    """An owner, or a site that has none yet. site: empty if it is simulated. note: its latest score, or its trouble.

    scored: the version of that score. pace: that of its site.
    """

    name: str
    site: str
    note: str
    cells: list[Cell]
    scored: int | None = None
    pace: Pace | None = None

    @property
    def urgency(self) -> tuple[int, int]:
        """A key for sorting, the most urgent first: by the state in the last version, and then by recent losses."""
        states = [cell.state for cell in self.cells[-RECENT:]] or [""]
        now = _URGENT.index(states[-1]) if states[-1] in _URGENT else len(_URGENT)
        return now, -sum(state in ("lost", "rejected", "without") for state in states)


@dataclass(frozen=True)
class Grid:
    """The columns and the rows. open: the version of the open round, if it is the last column."""

    rounds: list[TimelineRound]
    rows: list[OwnerRow]
    open: int | None

    @property
    def measure(self) -> Measure:
        """That of the scores."""
        if any(round_.recall for round_ in self.rounds):
            return "recall"
        return "AUC" if any(round_.auc for round_ in self.rounds) else "accuracy"


def grid_of(run: RunTimeline) -> Grid:
    """The grid of a run, with its owners by name."""
    is_open = bool(run.open and outcomes([run.open]))
    rounds = [*run.rounds, run.open] if run.open and is_open else list(run.rounds)
    cells = dict(_cells(rounds, run.open if run.has_loop else None))
    if run.waiting and run.waiting.lacks_key_holder:  # their answers may have come since the loop last listened
        cells |= {at: Cell(cell.version, "unread") for at, cell in cells.items() if cell.state in ("working", "asked")}
    shown, notes = rounds[-VERSIONS:], _notes(run)
    scored = {owner: r.version for r in run.rounds for owner in r.scores}
    paces, rows = {pace.name: pace for pace in run.pace}, []
    for name, site in sorted((run.participants | {site: site for site in run.silent}).items()):
        own = [cells.get((name, r.version), Cell(r.version)) for r in shown]
        rows.append(OwnerRow(name, site, notes.get(name, ""), own, scored.get(name), paces.get(site or name)))
    return Grid(shown, rows, rounds[-1].version if is_open else None)


def _notes(run: RunTimeline) -> dict[str, str]:
    notes = {owner: percent(score) for r in run.rounds for owner, score in r.scores.items()}
    troubles = run.waiting.troubles if run.waiting else {}
    for site in run.silent:
        usual = (run.waiting and run.waiting.doing.get(site)) or "has not joined the run"
        notes[site] = _NOT_JOINED.get(troubles[site].kind if site in troubles else "", usual)
    return notes


def _cells(rounds: list[TimelineRound], open_round: TimelineRound | None) -> Iterator[tuple[tuple[str, int], Cell]]:
    """A round closes without an owner for as long as that one owes its update, not only the round that has asked it."""
    owing: dict[str, str] = {}
    for round_ in rounds:
        states = {owner: "without" for owner, group in owing.items() if group == round_.group and round_ != open_round}
        states |= {owner: state for (owner, _), state in outcomes([round_]).items()}
        reasons = {owner: again.reason for again in round_.resent for owner in again.clients}
        reasons |= {gone.client: gone.reason for gone in (*round_.lost, *round_.rejected)}
        for owner, state in states.items() if round_.version > rounds[-1].version - VERSIONS else ():
            shown = _unanswered(owner, round_ is open_round, round_, owner in reasons) if state == "without" else state
            yield (owner, round_.version), Cell(round_.version, shown, reasons.get(owner, ""))
        owing = {owner: group for owner, group in owing.items() if states.get(owner, "without") == "without"}
        given_up = {gone.client for gone in (*round_.lost, *round_.rejected)}
        owing |= dict.fromkeys(set(round_.without) - given_up, round_.group)


def _unanswered(owner: str, is_open: bool, round_: TimelineRound, was_resent: bool) -> str:
    """The state of an owner that owes its update."""
    if is_open and owner in round_.working:
        return "working"
    if was_resent:
        return "lost"
    return "asked" if is_open else "without"
