"""When a run changes its course: it ends on request, holds for an absent site, goes on, or has settled."""

from dataclasses import replace
from typing import Literal

from quorate.orchestrator.engine.core import errors, variants
from quorate.orchestrator.engine.core.actions import Action, Actions, Fail, Wait
from quorate.orchestrator.engine.core.decide import tasks
from quorate.orchestrator.engine.core.facts import Suspected
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.core.stragglers import has_settled, must_hold
from quorate.schemas.causes import Cause, Reason, Stop
from quorate.schemas.decisions import Stopped

Change = Literal["go on", "hold", "settle"]


def change(state: RunState, now: float) -> Actions:
    """An operator comes first, then the modes, and then the rules about slow sites."""
    if state.must_finish and _may_finish(state):
        return end_now(state, Stop.ON_REQUEST.reason(), now)
    if actions := ask_modes(state, now):
        return actions
    match next_change(state, now):
        case "go on":
            return [go_on(state)]
        case "hold":
            return _hold(state)
        case "settle":
            return [stop(state, Stop.SETTLED.reason())]
        case None:
            return ()


def ask_modes(state: RunState, now: float) -> Actions:
    """Return the actions of the first mode that has any."""
    for mode in state.rules.modes:
        if actions := mode.decide(state, now):
            return actions
    return ()


def wake_for_modes(state: RunState, wait: Wait, now: float) -> Wait:
    """Return the wait, which ends no later than a mode wants to be asked again."""
    moments = (mode.wake_at(state) for mode in state.rules.modes)
    return replace(wait, until=min([wait.until, *(moment for moment in moments if moment > now)]))


def next_change(state: RunState, now: float) -> Change | None:
    """Return how slow sites or convergence change the course. The first rule that applies decides."""
    if state.stop:
        return "go on" if state.is_on_hold and not must_hold(state, now) else None
    if _is_in_round(state):
        return None
    if must_hold(state, now):
        return "hold"
    return "settle" if not state.has_last_version() and has_settled(state, now) else None


def stop(state: RunState, reason: Reason) -> Stopped:
    """Return the decision to make the current version the last one."""
    return Stopped(version=state.version, reason=reason)


def end_now(state: RunState, reason: Reason, now: float) -> Actions:
    """Return how the run ends at once with its current version. It fails if a new start has not trained that."""
    if _is_untrained_again(state):
        return [Fail(errors.failed_new_start(state, reason.words))]
    return [Suspected(state.paused_for(now)), stop(state, reason)]


def end_if_outdated(state: RunState) -> Actions:
    """Return how a stored run ends that needs a deleted behaviour. It fails if its current version is untrained."""
    may_start_anew = state.restart and not state.first_version
    if not state.deleted_behaviour or state.is_cut_short or (state.is_ending() and not may_start_anew):
        return ()
    reason = Stop.CANNOT_RESUME.reason(state.deleted_behaviour)
    if state.is_first_round:
        return [Fail(errors.cannot_resume(state, reason.words))]
    return [*_give_up_training(state, Cause.GIVEN_UP.reason()), stop(state, reason)]


def go_on(state: RunState) -> Stopped:
    """Return the decision to end a hold."""
    return Stopped(version=state.version, reason=None)


def _is_in_round(state: RunState) -> bool:
    """The rounds of variants never end together. Their accepted updates wait until the run goes on."""
    if variants.has_variants(state):
        return bool(state.closing)
    has_begun = state.accepted or any(current.batches for current in state.rounds.values())
    return bool(has_begun) and not state.has_last_version()


def _hold(state: RunState) -> Actions:
    return [*_give_up_training(state, Cause.RUN_ON_HOLD.reason()), stop(state, Stop.ON_HOLD.reason())]


def _give_up_training(state: RunState, reason: Reason) -> list[Action]:
    return [action for task in state.tasks_that("train") for action in tasks.give_up(state, task, reason)]


def _may_finish(state: RunState) -> bool:
    """A training that has started anew first makes a version, unless it waits for a site."""
    if state.is_cut_short:
        return False
    return bool(state.pause) or state.is_on_hold or not _is_untrained_again(state)


def _is_untrained_again(state: RunState) -> bool:
    return state.first_version > 0 and state.is_first_round
