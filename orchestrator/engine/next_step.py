"""What a run does next, at its start and once it has version 0 (docs/rounds.md). No I/O, no clock."""

from collections.abc import Callable, Collection
from dataclasses import dataclass
from math import inf
from typing import Literal

from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.stragglers import has_settled, must_hold, must_start_anew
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


def next_start_step(outlook: Outlook, left_s: float, pause_s: float, *, is_paused: bool) -> StartStep:
    """Return what the start does. left_s: of its wait or its pause. pause_s: of the pause that would follow."""
    if is_paused:
        return "listen" if outlook.needs_absent and left_s > 0 else "resume"
    if outlook.is_over:
        return "end"
    if left_s > 0:
        return "listen"
    return "pause" if pause_s else "end"


def next_step(state: RunState, now: float, away: Callable[[], Collection[str]], *, must_finish: bool) -> Step:
    """Return how the run changes its course, or else its phase. The first rule that applies decides.

    away: returns the absent simulated clients. must_finish: an operator has run `quorate finish`.
    """
    if state.awaits_second_sum:
        return phase(state) if state.stopped == NO_SECOND_SUM else "keep early model"
    if must_finish and _may_finish(state):
        return "finish"
    if state.stopped:
        return "go on" if state.stopped == ON_HOLD and not must_hold(state, away(), now) else phase(state)
    if must_start_anew(state):
        return "start anew"
    if not _is_in_round(state) and must_hold(state, away(), now):
        return "hold"
    is_between_rounds = not (_is_in_round(state) or state.has_last_version())
    return "settle" if is_between_rounds and has_settled(state, away(), now) else phase(state)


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
