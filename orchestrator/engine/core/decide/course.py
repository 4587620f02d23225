"""When a run changes its course: it ends on request, holds for an absent site, goes on, or has settled."""

from typing import Literal

from quorate.orchestrator.engine.core import errors
from quorate.orchestrator.engine.core.actions import Action, Actions, Fail
from quorate.orchestrator.engine.core.decide import tasks
from quorate.orchestrator.engine.core.facts import Suspected
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.core.stragglers import has_settled, must_hold
from quorate.schemas.causes import Cause, Stop
from quorate.schemas.decisions import Stopped

Change = Literal["go on", "hold", "settle"]


def change(state: RunState, now: float) -> Actions:
    """An operator comes first, then the modes, and then the rules about slow sites."""
    if state.must_finish and _may_finish(state):
        return end_now(state, Stop.ON_REQUEST.words(), now, cause="it was ended")
    if actions := ask_modes(state):
        return actions
    match next_change(state, now):
        case "go on":
            return [go_on(state)]
        case "hold":
            return _hold(state)
        case "settle":
            return [stop(state, Stop.SETTLED.words())]
        case None:
            return ()


def ask_modes(state: RunState) -> Actions:
    """Return the actions of the first mode that has any."""
    for mode in state.rules.modes:
        if actions := mode.decide(state):
            return actions
    return ()


def next_change(state: RunState, now: float) -> Change | None:
    """Return how slow sites or convergence change the course. The first rule that applies decides."""
    if state.stop:
        return "go on" if state.stop is Stop.ON_HOLD and not must_hold(state, now) else None
    if _is_in_round(state):
        return None
    if must_hold(state, now):
        return "hold"
    return "settle" if not state.has_last_version() and has_settled(state, now) else None


def stop(state: RunState, words: str) -> Stopped:
    """Return the decision to make the current version the last one."""
    return Stopped(version=state.version, reason=words)


def end_now(state: RunState, words: str, now: float, *, cause: str) -> Actions:
    """Return how the run ends at once with its current version. cause: for the error if that is untrained."""
    if _is_untrained_again(state):
        return [Fail(errors.failed_new_start(state, cause))]
    return [Suspected(state.paused_for(now)), stop(state, words)]


def go_on(state: RunState) -> Stopped:
    """Return the decision to end a hold."""
    return Stopped(version=state.version, reason="")


def _is_in_round(state: RunState) -> bool:
    has_begun = state.accepted or any(current.batches for current in state.rounds.values())
    return bool(has_begun) and not state.has_last_version()


def _hold(state: RunState) -> Actions:
    actions: list[Action] = []
    for task in state.tasks_that("train"):
        actions += tasks.give_up(state, task, Cause.RUN_ON_HOLD.words())
    return [*actions, stop(state, Stop.ON_HOLD.words())]


def _may_finish(state: RunState) -> bool:
    """A training that has started anew first makes a version, unless it waits for a site."""
    if state.stop and state.stop.is_final:
        return False
    return bool(state.pause) or state.stop is Stop.ON_HOLD or not _is_untrained_again(state)


def _is_untrained_again(state: RunState) -> bool:
    return state.first_version > 0 and state.is_first_round
