"""The life of a task until it is answered: asked, sent, started, sent again, postponed or given up."""

from collections.abc import Iterator

from quorate.orchestrator.engine.core import facts, validation
from quorate.orchestrator.engine.core.actions import Send
from quorate.orchestrator.engine.core.apply import records, stages
from quorate.orchestrator.engine.core.apply.records import change_notes, change_task, time_of
from quorate.orchestrator.engine.core.facts import JournalEntry, entry
from quorate.orchestrator.engine.core.state import ATTEMPTS, Phase, RunState
from quorate.schemas.causes import Cause
from quorate.schemas.decisions import Asked, Expired, Postponed, Resent, Sent, Started
from quorate.schemas.disk_faults import SILENT_LOSSES
from quorate.schemas.run_records import Candidate

OUTLASTED = "a task has outlasted the temporary S3 keys of its URLs, and was sent again: use keys that last longer"


def ask(state: RunState, asked: Asked) -> Iterator[JournalEntry]:
    """Open the tasks. A stream whose answer was lost may hold a decision twice, which then counts once."""
    is_training = not asked.tasks or asked.tasks[0].kind == "train"
    is_repeat = is_training and asked.batch < state.rounds[asked.group].batches
    if is_repeat or any(state.knows(task.task_id) for task in asked.tasks):
        return
    at = time_of(asked)
    if is_training:  # other tasks are not numbered: they must not change what is drawn for training
        _count_batch(state, asked, at)
    for task in asked.tasks:
        begins_now = state.rules.is_instant and task.site is None
        state.open[task.task_id] = task.model_copy(update={"started_at": at}) if begins_now else task
        if task.kind == "encode":
            _forget_wish_to_encode(state, task.site)
    send_next(state, *(task.task_id for task in asked.tasks))
    if any(task.kind == "evaluate" for task in asked.tasks) and state.rules.limits.ranks_versions:
        _nominate(state)
    for task in asked.tasks if is_training else ():
        size = state.model_blobs[task.base][task.group].size
        for client in task.clients:
            yield entry(
                "asked", at, state.version, client, task=task.task_id, base=task.base, group=task.group, bytes=size
            )


def _count_batch(state: RunState, asked: Asked, at: float) -> None:
    current = state.rounds[asked.group]
    clients = tuple(client for task in asked.tasks for client in task.clients)
    changes: dict[str, object] = {
        "batches": current.batches + 1,
        "asked": current.asked + len(clients),
        "tried": (*current.tried, *clients),
    }
    if clients and not current.tried and _was_delayed(state, asked.group):
        changes["opened_at"] = at
    state.rounds[asked.group] = current.model_copy(update=changes)
    state.has_newcomers = False
    state.seq += len(asked.tasks)
    state.ledger.count(clients, asked=1)


def _was_delayed(state: RunState, group: str) -> bool:
    """Whether the deadline of a round counts from its first tasks, and not from when it has opened."""
    current = state.rounds[group]
    may_have_lacked_slots = len(state.rounds) > 1 and all(task.group != group for task in state.tasks_that("train"))
    was_on_hold = current.since > current.opened_at
    may_have_stored_a_large_model = not state.rules.is_instant
    return may_have_lacked_slots or was_on_hold or may_have_stored_a_large_model


def _forget_wish_to_encode(state: RunState, site: str | None) -> None:
    for task in state.tasks_that("encode"):
        if task.site == site and task.task_id in state.held:
            state.undecided.pop(task.task_id, None)


def _nominate(state: RunState) -> None:
    """Keep the current version until its evaluation shows whether it is the best."""
    models = state.model_blobs[state.version]
    has_learned = state.rules.experiment.start_from or state.version - state.first_version > state.rules.opening_rounds
    candidate = Candidate(
        version=state.version, models=models, assignment=dict(state.commit.assignment), is_untrained=not has_learned
    )
    state.validation = validation.begin(state.validation, candidate)


def plan_evaluation(state: RunState, planned: facts.EvaluationPlanned) -> None:
    """Note that no more scores are due."""
    state.planned_evaluation = planned


# --- sending


def send_next(state: RunState, *task_ids: str) -> None:
    """Put tasks into the outbox. The start sends only before it waits, and a replay only when it is over."""
    if state.phase is Phase.ROUNDS:
        state.outbox += task_ids


def send_unsent(state: RunState, checked: facts.HealthChecked) -> None:
    """Try again to send what the bus did not take."""
    send_next(state, *(task.task_id for task in state.unsent(checked.at)))


def send_due(state: RunState, waiting: facts.Waiting) -> None:
    """Send the tasks of a stage, and postponed tasks whose time has come."""
    if state.start:
        state.outbox = tuple(task.task_id for task in state.unsent(waiting.at))
    else:
        state.outbox = tuple(task.task_id for task in state.unsent(waiting.at) if task.attempt > 1)


def empty_outbox(state: RunState, send: Send) -> None:
    """The tasks are being sent. Those that the bus does not take stay unsent."""
    state.outbox = ()


def mark_sent(state: RunState, sent: Sent) -> None:
    """Note that the bus has these tasks."""
    for task_id in sent.task_ids:
        change_task(state, task_id, sent=True)


# --- heartbeats


def mark_started(state: RunState, started: Started) -> None:
    """Note that workers have begun these tasks, whose own deadlines count from now."""
    for task_id in started.task_ids:
        begin(state, task_id, time_of(started))


def begin(state: RunState, task_id: str, at: float) -> None:
    """Note that a worker has begun a task, if it is open."""
    change_task(state, task_id, started_at=at)
    task = state.open.get(task_id)
    if task and state.notes(task).cause in SILENT_LOSSES:
        change_notes(state, task, excuse=None)


def note_heartbeats(state: RunState, heartbeats: facts.Heartbeats) -> None:
    """A task advances when its activity changes. If an earlier attempt is alive, the later ones were needless."""
    for task_id, activity in heartbeats.activities.items():
        task = state.open[task_id]
        if state.notes(task).activity != activity:
            change_notes(state, task, activity=activity, advanced_at=heartbeats.at)
    for task_id, attempt in heartbeats.revived.items():
        task = state.open[task_id]
        change_notes(state, task, needless=state.notes(task).needless.union(range(attempt + 1, task.attempt + 1)))


def withdraw(state: RunState, withdrawn: facts.Withdrawn) -> None:
    """Forget a task that the run no longer wants."""
    records.remove_task(state, withdrawn.task_id)


# --- setbacks


def note_setback(state: RunState, setback: facts.Setback) -> None:
    """Keep a setback until `decide` has said what becomes of its task."""
    records.await_decision(state, setback.task_id, setback)
    if setback.reason.code in SILENT_LOSSES:
        records.change_signs(state, state.open[setback.task_id].site, is_suspect=True)
    has_failed = setback.reason.code not in (*SILENT_LOSSES, Cause.LOST_ON_THE_WAY, Cause.KEYS_RENEWED)
    if state.start and has_failed and not setback.is_pending:
        state.start.failures.setdefault(setback.task_id, []).append(setback.at)


def resend(state: RunState, resent: Resent) -> Iterator[JournalEntry]:
    """Begin a new attempt of a task. It counts as asked now with new keys, `task_s`, or a wait for its site."""
    at = time_of(resent)
    if not state.start:
        yield entry("resent", at, state.version, task=resent.task_id, attempt=resent.attempt, **resent.reason.facts)
    state.undecided.pop(resent.task_id, None)
    if (task := state.open.get(resent.task_id)) is None:
        return
    change_task(state, task.task_id, attempt=resent.attempt, started_at=None, sent=False)
    send_next(state, task.task_id)
    has_new_keys = resent.reason.code == Cause.KEYS_RENEWED
    if has_new_keys:
        change_notes(state, task, renewed=state.notes(task).renewed | {resent.attempt})
        yield entry("warned", at, state.version, reason=OUTLASTED)
    if has_new_keys or task.kind == "describe" or state.spec.task_s or task.site in state.paused_for(at):
        change_task(state, task.task_id, asked_at=at)


def postpone(state: RunState, postponed: Postponed) -> Iterator[JournalEntry]:
    """Begin a new attempt of a task, which is sent after a delay. The journal gets only the first reason."""
    at = time_of(postponed)
    state.undecided.pop(postponed.task_id, None)
    if (task := state.open.get(postponed.task_id)) is None:
        return
    notes = state.notes(task)
    if not notes.excuse:
        yield entry("postponed", at, state.version, site=task.site or "", task=task.task_id, **postponed.reason.facts)
    asked_at = at + postponed.delay_s
    change_task(state, task.task_id, attempt=postponed.attempt, asked_at=asked_at, started_at=None, sent=False)
    change_notes(state, task, excuse=postponed.reason, spare_attempts=notes.spare_attempts - 1)
    if postponed.reason.code == Cause.STILL_ENCODING:
        change_notes(state, task, spare_attempts=ATTEMPTS, renewed=notes.renewed | {postponed.attempt})


def expire(state: RunState, expired: Expired) -> Iterator[JournalEntry]:
    """Give up a task. Its clients count as failing at once if they have used up its time."""
    at = time_of(expired)
    if (task := state.open.get(expired.task_id)) is None:
        return
    if state.start:
        stages.give_up(state, task)
    yield from records.expire_task(state, task, expired.reason, at)
    overdue_s = at - state.expires_at(task)
    if task.kind == "train" and 0 <= overdue_s < state.spec.deadline_s:  # else the loop was away itself
        state.ledger.give_up(task.clients)
