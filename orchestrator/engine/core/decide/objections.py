"""While a mode objects to version 1, the run pauses: until the objection ends, and for `pause_s` at most.

Meanwhile no stage ends, no client is asked to train and no round closes. Open tasks go on, and at the start the sites
that have refused are asked again.
"""

from math import inf

from quorate.orchestrator.engine.core import errors, start
from quorate.orchestrator.engine.core.actions import Actions, Fail, Wait, WaitCause
from quorate.orchestrator.engine.core.facts import AskedAgain, Objected
from quorate.orchestrator.engine.core.mode import Objection
from quorate.orchestrator.engine.core.state import RunState

SHORTEST_DELAY_S = 5.0
LONGEST_DELAY_S = 300.0
DELAY_SHARE = 1 / 10
"""A site that has refused is asked again after this share of the pause so far, within these limits."""


def next_step(state: RunState, now: float) -> Actions | Wait:
    """Return what an objection makes the run do; nothing if there is none."""
    objection = _current(state)
    if objection != state.objection:
        return [Objected(objection, now)]
    if objection is None:
        return ()
    if now >= ends_at(state) or _is_hopeless(state, objection):
        return [Fail(errors.objected_to(state, objection))]
    until = min(ends_at(state), state.open.next_due(), now + SHORTEST_DELAY_S)  # no message announces an agreement
    return _ask_again(state, objection, now) or Wait(WaitCause.OBJECTION, until)


def ends_at(state: RunState) -> float:
    """Return when the run fails if its objection still stands."""
    return state.objected_at + state.rules.experiment.pause_s


def _current(state: RunState) -> Objection | None:
    if state.version or (state.start and not _has_heard_all(state)):
        return None
    return next(filter(None, (mode.objection(state) for mode in state.rules.modes)), None)


def _has_heard_all(state: RunState) -> bool:
    """Whether the descriptions are as complete as they will get soon. Until then, the start waits as usual."""
    stage = start.start_of(state)
    if not isinstance(stage.stage, start.Describe):
        return False
    statuses = map(state.status, start.sites_without_answer(state))
    is_stuck = all(status.name == "silent" or status.until == -inf for status in statuses)
    return is_stuck or bool(state.objection or state.pause)


def _is_hopeless(state: RunState, objection: Objection) -> bool:
    """Whether it waits for a site that cannot come back, or nothing at all can end it."""
    if not objection.awaited:
        return not objection.unagreed
    return objection.awaited <= state.removed or bool(objection.awaited & objection.unagreed & state.removed)


def _ask_again(state: RunState, objection: Objection, now: float) -> Actions:
    asked = state.start.asked if state.start else ()
    delay_s = min(max(SHORTEST_DELAY_S, DELAY_SHARE * (now - state.objected_at)), LONGEST_DELAY_S)
    awaited = objection.awaited - state.removed
    return [
        AskedAgain(task, now + delay_s) for task in asked if task.site in awaited and task.task_id not in state.open
    ]
