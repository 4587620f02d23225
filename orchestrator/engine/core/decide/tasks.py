"""What becomes of single tasks: they are sent, sent again, postponed or given up."""

from quorate.orchestrator.engine.core import pauses
from quorate.orchestrator.engine.core.actions import Action, Actions, Register, ReportLost, Send
from quorate.orchestrator.engine.core.facts import Setback, Suspected
from quorate.orchestrator.engine.core.state import ATTEMPTS, RunState
from quorate.orchestrator.engine.core.stragglers import may_keep_encoding
from quorate.schemas.base import digest
from quorate.schemas.causes import Cause, Reason
from quorate.schemas.decisions import Asked, Expired, Paused, Postponed, Resent
from quorate.schemas.messages import ALL, overdue
from quorate.schemas.run_records import OpenTask


def ask(state: RunState, tasks: tuple[OpenTask, ...], group: str = ALL) -> Asked:
    """Return the decision to ask these tasks of a group, all or none."""
    batch = state.rounds[group].batches if group in state.rounds else 0
    return Asked(version=state.version, group=group, batch=batch, tasks=tasks)


def send(state: RunState) -> Actions:
    """Send what is in the outbox."""
    if not state.outbox:
        return ()
    return [Send(tuple(state.open[task_id] for task_id in state.outbox if task_id in state.open))]


def follow_up(state: RunState, now: float) -> Actions:
    """Decide on the oldest answer or setback that needs a decision."""
    if not state.undecided:
        return ()
    task_id, news = next(iter(state.undecided.items()))
    task = state.open[task_id]
    if isinstance(news, Setback):
        return _after_setback(state, task, news, now)
    if task.kind == "describe":
        return [Register(task, news)]
    return [ask(state, (_next_encoding(state, task, now),))]


def _next_encoding(state: RunState, done: OpenTask, now: float) -> OpenTask:
    """Another task for a process that has encoded some images, while a second one works on its site's invitation."""
    task_id = f"v{state.version}-encode-{done.site}-{digest(done.task_id.encode())[:8]}"
    return OpenTask(task_id=task_id, kind="encode", base=state.version, clients=(), site=done.site, asked_at=now)


def _after_setback(state: RunState, task: OpenTask, setback: Setback, now: float) -> Actions:
    """Send the task again at once, pause for its site, postpone it, or give it up."""
    reason = setback.reason
    has_attempts_left = reason.code == Cause.KEYS_RENEWED or state.attempts_used(task) < ATTEMPTS
    if has_attempts_left and not setback.is_pending:
        return [Resent(version=state.version, task_id=task.task_id, attempt=task.attempt + 1, reason=reason)]
    if state.start:
        keeps_waiting = _start_keeps_waiting(state, task, setback)
    elif may_keep_encoding(task, reason.code):
        keeps_waiting = True
    elif task.site and (paused := pause(state, now, {task.site: reason.words[:500]})):
        return paused
    else:
        keeps_waiting = task.kind == "describe" or task.site in state.paused_for(now)
    if keeps_waiting:
        return [postponed(task, state.version, reason)]
    last = reason if setback.is_pending else Cause.ALL_ATTEMPTS.reason(reason.words, ATTEMPTS)
    return [Expired(version=state.version, task_id=task.task_id, reason=last)]


def _start_keeps_waiting(state: RunState, task: OpenTask, setback: Setback) -> bool:
    """At a site only failures within `start_s` count, because an outage loses tasks and lets grants expire."""
    failed_at = state.start.failures.get(task.task_id, ()) if state.start else ()
    recent = sum(at > setback.at - state.rules.experiment.start_s for at in failed_at)
    return setback.is_pending or (task.site is not None and recent < ATTEMPTS)


def postponed(task: OpenTask, version: int, reason: Reason) -> Postponed:
    """Return the decision to send a task again after a delay."""
    delay_s = min(pauses.DELAY_S * task.attempt, pauses.LONGEST_DELAY_S)
    attempt = task.attempt + 1
    return Postponed(version=version, task_id=task.task_id, attempt=attempt, reason=reason.cut_to(500), delay_s=delay_s)


def pause(state: RunState, now: float, unready: dict[str, str]) -> Actions:
    """Pause for the absent sites, if the run needs them. unready: why sites that are there cannot work."""
    if not state.rules.experiment.pause_s or state.is_cut_short:
        return ()
    absent = tuple(sorted({*pauses.absent_sites(state, now), *unready}))
    if not (pauses.may_pause(state, absent, now) and pauses.needs_sites(state, absent)):
        return ()
    return [Paused(version=state.version, sites=absent, reason=pauses.pause_reason(state, absent, unready, now))]


def expire(state: RunState, now: float) -> Actions:
    """Give up the tasks that are overdue."""
    actions: list[Action] = []
    for task in (state.open[task_id] for task_id in state.open.due(now)):
        actions.append(Suspected([task.site]))
        actions += give_up(state, task, _why_overdue(state, task))
    return actions


def _why_overdue(state: RunState, task: OpenTask) -> Reason:
    if task.started_at is None:
        return Cause.NEVER_BEGUN.reason(f"{state.spec.queued_s(state.images_of(task)):g}")
    return Cause.OVERDUE.reason(overdue(state.time_limit_s(task)))


def give_up(state: RunState, task: OpenTask, reason: Reason) -> list[Action]:
    """Stop waiting for a task. Monitors are told, unless its worker has answered."""
    expired = Expired(version=state.version, task_id=task.task_id, reason=reason)
    return [expired] if task.task_id in state.held else [ReportLost(task, reason), expired]
