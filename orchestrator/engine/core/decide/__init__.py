"""`decide` says what a run does next. It changes nothing, so the same state and time give the same answer.

Each rule returns actions, or none if it has nothing to say. The first rule with actions decides, and the loop asks
again when it has carried them out. docs/reference/rounds.md has the rules as tables.
"""

from quorate.orchestrator.engine.core.actions import Actions, End, Read, Replay, Step, Wait, WaitCause
from quorate.orchestrator.engine.core.decide import attendance, course, evaluation, removal, rounds, stages, tasks
from quorate.orchestrator.engine.core.state import Phase, RunState


def decide(state: RunState, now: float) -> Step:
    """Return the next actions, or else what the run waits for, and until when."""
    match state.phase:
        case Phase.START:
            return stages.next_step(state, now)
        case Phase.REPLAY:
            return Replay()
        case Phase.RESUME:
            actions = course.end_if_outdated(state) or _overdue(state) or react(state, now)
            return actions or attendance.resume(state, now)
        case Phase.ROUNDS:
            step = react(state, now) or removal.without_party(state, now) or _overdue(state) or _go_on(state, now)
            if not isinstance(step, Wait):
                return step
            return removal.in_rounds(state, step, now) or course.wake_for_modes(state, step, now)


def react(state: RunState, now: float) -> Actions:
    """Return what cannot wait until the loop has read on: to send tasks, and to decide on the last answer."""
    if state.phase is Phase.REPLAY:
        return ()
    return tasks.send(state) or tasks.follow_up(state, now)


def _overdue(state: RunState) -> Actions:
    """What the silence of sites and workers makes due. Only a loop that has just listened can tell."""
    if state.observation is None:
        return ()
    return attendance.check(state, state.observation.at) or tasks.expire(state, state.observation.at)


def _go_on(state: RunState, now: float) -> Step:
    """Check the course, ask for scores, and read all that has arrived. Then the rounds take one turn."""
    has_read_all = state.observation is not None and state.observation.is_drained
    if has_read_all and not state.has_last_version():
        return course.ask_modes(state, now) or rounds.take_turn(state, now)
    if actions := course.change(state, now) or evaluation.plan(state, now) or evaluation.hand_out(state, now):
        return actions
    return _after_last_version(state, now) if state.has_last_version() else Read()


def _after_last_version(state: RunState, now: float) -> Step:
    """Wait for an expected site, or for the scores."""
    if state.is_on_hold:
        return Wait(WaitCause.HOLD, state.open.next_due())
    if not state.tasks_that("evaluate"):
        return End()
    if state.observation is None:
        return Read()
    return Wait(WaitCause.PAUSE if state.paused_for(now) else WaitCause.SCORES, state.open.next_due())
