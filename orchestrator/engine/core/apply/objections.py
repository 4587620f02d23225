"""What a mode objects to before version 1, and what it needs to know for that."""

from collections.abc import Iterator

from quorate.orchestrator.engine.core import facts, pauses
from quorate.orchestrator.engine.core.apply import records, stages
from quorate.orchestrator.engine.core.facts import JournalEntry, entry
from quorate.orchestrator.engine.core.start import Start, described, start_of
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Cause


def note_sums(state: RunState, read: facts.SumsRead) -> None:
    """Keep the records of the other runs."""
    state.other_sums = read.records


def note_agreements(state: RunState, read: facts.AgreementsRead) -> None:
    """Add the sites that the run may single out. The run may not have to wait for them any longer."""
    state.agreed |= read.sites
    if state.start:
        stages.reconsider(state, read.at)
    else:
        records.derive_statuses(state, read.at)


def object_to(state: RunState, objected: facts.Objected) -> Iterator[JournalEntry]:
    """Begin, change or end the pause for an objection."""
    before = state.objection
    state.objection = objection = objected.objection
    if objection is None:
        yield from _end(state, objected.at)
        return
    if before is None:
        state.objected_at = objected.at
    refusals = described(state).refused if state.start else {}
    waiting = pauses.pause_reason(state, objection.awaited, refusals, objected.at)
    reason = f"{waiting if objection.awaited else 'waiting for an agreement'}, because {objection.because}"
    sites = {"sites": sorted(objection.awaited), "unagreed": sorted(objection.unagreed)}
    yield entry("paused", objected.at, state.version, **Cause.OBJECTION.reason(reason).facts, **sites)


def _end(state: RunState, at: float) -> Iterator[JournalEntry]:
    """A pause for absent sites records its own end."""
    if not state.paused_for(at):
        yield entry("resumed", at, state.version, seconds=at - state.objected_at)
    if state.start:
        _accept_refusals(state, state.start)
        stages.reconsider(state, at)


def _accept_refusals(state: RunState, start: Start) -> None:
    for task_id in start.answers:
        records.remove_task(state, task_id)
        state.expired.pop(task_id, None)


def ask_again(state: RunState, again: facts.AskedAgain) -> None:
    """Open the next attempt of a task of the start. Its last answer holds until there is another."""
    start = start_of(state)
    last = state.expired.pop(again.task.task_id, None)
    attempt = max(start.attempts.get(again.task.task_id, 1), last.attempt if last else 1) + 1
    changes = {"attempt": attempt, "asked_at": again.due, "sent": False, "started_at": None}
    state.open[again.task.task_id] = again.task.model_copy(update=changes)
    records.change_notes(state, again.task, failed=frozenset(range(attempt)))  # their heartbeats last a little longer
