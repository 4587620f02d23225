"""What a run does next, at its start and once it has version 0 (docs/reference/rounds.md). No I/O, no clock."""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from math import inf
from typing import Literal

from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.stragglers import has_settled, must_hold, must_start_anew
from quorate.orchestrator.engine.task_state import TaskState
from quorate.schemas.decisions import NO_SECOND_SUM, ON_HOLD, ON_REQUEST

StartStep = Literal["listen", "pause", "resume", "end"]
Phase = Literal["train", "deliver", "end"]
Step = Literal["keep early model", "finish", "go on", "start anew", "hold", "settle"] | Phase


@dataclass(frozen=True)
class Outlook:
    """What the answers so far mean for a wait of the start.

    needs_absent: the run must pause for the sites that are offline, or silent after `start_s`.
    idle_s: how long it waits if no open task has begun. awaits_offline: even offline sites get all of `start_s`.
    is_over: the wait ends at once, whatever is still open.
    """

    needs_absent: bool = False
    idle_s: float = inf
    awaits_offline: bool = False
    is_over: bool = False


def may_pause(tasks: TaskState, absent: Collection[str], now: float) -> bool:
    """Whether a run that needs these sites begins a pause, or adds them to it. Each wait and version has only one."""
    is_spent = tasks.pause is not None and now >= tasks.pause.until
    return not is_spent and not tasks.awaited_sites(now).issuperset(absent)


def next_start_step(tasks: TaskState, outlook: Outlook, *, would_pause: bool) -> StartStep:
    """Return what the start does. The first rule that applies decides."""
    keeps_a_place = any(status.until > -inf for status in tasks.statuses.values())
    if tasks.pause and tasks.pause.sites:
        return "listen" if keeps_a_place and outlook.needs_absent else "resume"
    if outlook.is_over:
        return "end"
    if keeps_a_place:
        return "listen"
    return "pause" if would_pause else "end"


def next_step(state: RunState, away: Callable[[], Collection[str]], *, must_finish: bool) -> Step:
    """Return how the run changes its course, or else its phase. The first rule that applies decides.

    away: returns the absent simulated clients. must_finish: an operator has run `quorate finish`.
    """
    if state.awaits_second_sum:
        return phase(state) if state.stopped == NO_SECOND_SUM else "keep early model"
    if must_finish and _may_finish(state):
        return "finish"
    if state.stopped:
        return "go on" if state.stopped == ON_HOLD and not must_hold(state, away()) else phase(state)
    if must_start_anew(state):
        return "start anew"
    if not _is_in_round(state) and must_hold(state, away()):
        return "hold"
    is_between_rounds = not (_is_in_round(state) or state.has_last_version())
    return "settle" if is_between_rounds and has_settled(state, away()) else phase(state)


def phase(state: RunState) -> Phase:
    """Return what the run does while it keeps its course."""
    if not state.has_last_version():
        return "train"
    is_scoring = any(task.kind == "evaluate" for task in state.open.values())
    return "deliver" if is_scoring or state.stopped == ON_HOLD else "end"


def _may_finish(state: RunState) -> bool:
    """A new start first makes a version, unless it waits for a site."""
    has_to_train = state.first_version and state.is_first_round
    return state.stopped != ON_REQUEST and bool(state.pause or state.stopped == ON_HOLD or not has_to_train)


def _is_in_round(state: RunState) -> bool:
    return not state.has_last_version() and bool(state.accepted or any(r.batches for r in state.rounds.values()))
