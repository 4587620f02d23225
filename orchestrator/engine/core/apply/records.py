"""The small changes to tasks and sites that several writers make."""

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Any

from quorate.infra.timer_queue import TimerQueue
from quorate.orchestrator.engine.core import site_status, start
from quorate.orchestrator.engine.core.facts import JournalEntry, Setback, entry
from quorate.orchestrator.engine.core.site import Site, Status
from quorate.orchestrator.engine.core.state import Pause, Phase, RunState
from quorate.schemas.causes import Cause, Reason
from quorate.schemas.decisions import DecisionHeader
from quorate.schemas.messages import Manifest, TaskFailure
from quorate.schemas.run_records import Held, OpenTask

LONGEST_REASON = 500


def time_of(decision: DecisionHeader) -> float:
    """Return when a decision was made."""
    assert decision.at is not None, "the loop and the replay give each decision its time"
    return decision.at


# --- tasks


def change_task(state: RunState, task_id: str, **changes: Any) -> None:
    """Change fields of a task, if it is open."""
    if task_id in state.open:
        state.open[task_id] = state.open[task_id].model_copy(update=changes)


def change_notes(state: RunState, task: OpenTask, **changes: Any) -> None:
    """Change what the loop knows of a task, if it is open."""
    if task.task_id in state.open:
        state.task_notes[task.task_id] = replace(state.notes(task), **changes)


def hold(state: RunState, held: Held) -> None:
    """Keep an answer until it may be admitted."""
    state.held[held.manifest.task_id] = held


def await_decision(state: RunState, task_id: str, news: Setback | Manifest | TaskFailure) -> None:
    """Keep news of a task for `decide`. A replay may bring more before that, and then the first answer counts."""
    if not isinstance(state.undecided.get(task_id), Manifest | TaskFailure):
        state.undecided[task_id] = news


def remove_task(state: RunState, task_id: str) -> OpenTask | None:
    """Forget an open task, and return it; None if it is not open."""
    state.task_notes.pop(task_id, None)
    state.undecided.pop(task_id, None)
    return state.open.pop(task_id, None)


def finish_task(state: RunState, task: OpenTask) -> None:
    """Free the slot of a task that was answered. A second manifest of it is a duplicate."""
    was_lost = state.expired.pop(task.task_id, None) is not None
    remove_task(state, task.task_id)
    state.finished[task.task_id] = task.base
    if was_lost and task.kind == "train":
        state.ledger.count(task.clients, lost=-1)


def expire_task(state: RunState, task: OpenTask, reason: Reason, at: float) -> Iterator[JournalEntry]:
    """Stop waiting for an open task. Its answer still counts if it arrives while it is admissible."""
    remove_task(state, task.task_id)
    state.expired[task.task_id] = task
    yield from count_as_lost(state, task, task.clients, reason, at)


def count_as_lost(
    state: RunState, task: OpenTask, clients: Iterable[str], reason: Reason, at: float
) -> Iterator[JournalEntry]:
    """Note that a task has no result for these clients."""
    for client in clients:
        if task.kind == "train":
            state.ledger.count((client,), lost=1)
        event = "lost" if task.kind == "train" else "unevaluated"
        yield entry(event, at, state.version, client, task=task.task_id, base=task.base, **reason.facts)


# --- sites


def change_signs(state: RunState, site: str | None, **changes: Any) -> None:
    """Change what the loop has observed of a site."""
    signs = state.signs(site)
    if site not in state.sites or not changes.items() <= vars(signs).items():  # most turns change nothing
        state.sites[site] = Site(state.status(site), replace(signs, **changes))


def set_status(state: RunState, site: str | None, status: Status) -> None:
    """Replace the status of a site."""
    state.sites[site] = Site(status, state.signs(site))


def derive_statuses(state: RunState, now: float) -> None:
    """Bring the name and the limit of each status up to date. A replay has observed nothing, and leaves them."""
    if state.start:
        for owing, status in start.statuses(state, now).items():
            set_status(state, owing, status)
    elif state.rules.sites and state.phase is not Phase.REPLAY:
        _note_who_has_shown_up(state, now)
        for site, status in site_status.in_rounds(state, now).items():
            set_status(state, site, status)


def _note_who_has_shown_up(state: RunState, now: float) -> None:
    for task in state.tasks_that("describe"):
        is_there = not state.signs(task.site).seems_offline or task.attempt > 1
        if task.site and is_there and now < site_status.joins_by(state, task.site):
            change_signs(state, task.site, has_shown_up=True)


def refuse_site(state: RunState, site: str, words: str, at: float) -> Iterator[JournalEntry]:
    """Note, once, that a site takes no part."""
    if state.status(site).has_refused:
        return
    record = state.sites.pop(site, Site())  # the latest refusal comes last
    state.sites[site] = Site(replace(record.status, refusal=words[:LONGEST_REASON]), record.signs)
    yield entry("refused", at, state.version, site=site, reason=words[:LONGEST_REASON])


def begin_pause(
    state: RunState, sites: Collection[str], limit_s: float, words: str, at: float
) -> Iterator[JournalEntry]:
    """Let the tasks of these sites wait for them. A pause that has begun already keeps its start."""
    before = state.pause or Pause(frozenset(), at, at + limit_s)
    set_pause(state, Pause(before.sites.union(sites), before.since, before.since + limit_s))
    yield entry("paused", at, state.version, sites=sorted(sites), **Cause.ABSENT_SITES.reason(words).facts)


def set_pause(state: RunState, pause: Pause | None) -> None:
    """Replace the pause, which moves the deadlines of its tasks."""
    state.pause = pause
    state.open = TimerQueue(state.expires_at, state.open)
