"""What the start does next: it listens, pauses, resumes, or ends its stage."""

from math import inf
from typing import Literal

from quorate.orchestrator.engine.core import start
from quorate.orchestrator.engine.core.actions import End, EndStage, Read, Step, Wait, WaitCause
from quorate.orchestrator.engine.core.decide import removal
from quorate.orchestrator.engine.core.facts import StagePaused, StageResumed
from quorate.orchestrator.engine.core.pauses import pause_reason
from quorate.orchestrator.engine.core.start import start_of
from quorate.orchestrator.engine.core.state import RunState

StartStep = Literal["listen", "pause", "resume", "end"]


def next_step(state: RunState, now: float) -> Step:
    """A stage first reads the stream, so that it sends no task whose answer is there already."""
    if start_of(state).is_over:
        return End()
    if start_of(state).stage is None:  # the first one is yet to begin
        return [EndStage()]
    if state.observation is None:
        return Read()
    return removal.at_start(state, now) or _in_stage(state, now)


def _in_stage(state: RunState, now: float) -> Step:
    pause_s = start.pause_s(state, now, state.offline_sites())
    match next_start_step(state, would_pause=pause_s > 0):
        case "listen":
            cause = WaitCause.PAUSE if state.paused_for(now) else WaitCause.FIRST_ANSWERS
            return Wait(cause, max(now, start.waits_until(state)))
        case "pause":
            absent = start.sites_without_answer(state)
            return [StagePaused(absent, pause_s, pause_reason(state, absent, {}, now), now)]
        case "resume":
            return [StageResumed(now)]
        case "end":
            return [EndStage()]


def next_start_step(state: RunState, *, would_pause: bool) -> StartStep:
    """Return the name of the next step. The first rule that applies decides."""
    outlook = start_of(state).outlook
    keeps_a_place = start.waits_until(state) > -inf
    if state.pause and state.pause.sites:
        return "listen" if keeps_a_place and outlook.needs_absent else "resume"
    if outlook.is_over:
        return "end"
    if keeps_a_place:
        return "listen"
    return "pause" if would_pause else "end"
