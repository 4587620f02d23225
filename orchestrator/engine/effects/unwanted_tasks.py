"""Says which tasks a run no longer wants, so that their workers stop them. A task that may still count goes on."""

from contextlib import suppress
from functools import partial

import structlog

from quorate.infra.queues.bus import SentTasks
from quorate.orchestrator.engine.core.owners import groups_in_turn
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.storage.outages import with_retries
from quorate.schemas.errors import StoreError
from quorate.schemas.messages import STARTING
from quorate.schemas.run_records import Final, OpenTask
from quorate.schemas.withdrawals import SentTask

PATIENCE_S = 30.0
"""How long a run that has ended waits for Redis, to withdraw its tasks."""

log = structlog.get_logger()


def withdraw(sent: SentTasks, state: RunState) -> None:
    """Withdraw the unwanted tasks of a run that goes on. If Redis fails, the next call does it."""
    with suppress(StoreError):
        sent.withdraw(state.commit.run, "needless", partial(is_unwanted, state))


def is_unwanted(state: RunState, sent: SentTask) -> bool:
    """Whether no answer to this message can count any more, or it only repeats what a stalled worker goes on with.

    The answer to any attempt at a task may count. A repeat that encodes is no waste: it goes on where the other stops.
    """
    if task := state.open.get(sent.task_id):
        is_repeat = sent.attempt in state.notes(task).needless and sent.kind not in STARTING
        return is_repeat or is_too_late(state, task)
    if task := state.expired.get(sent.task_id):
        return task.kind != "evaluate" and not _may_count_late(state, task)
    bases = (state.rounds[group].base for group in groups_in_turn(state))
    may_be_asked_again = sent.base >= min(bases, default=state.version)  # if the stream was emptied
    return sent.kind in STARTING or sent.task_id in state.finished or not may_be_asked_again


def is_too_late(state: RunState, task: OpenTask) -> bool:
    """Whether the task trains for a run that has its last version."""
    return task.kind == "train" and state.has_last_version()


def _may_count_late(state: RunState, task: OpenTask) -> bool:
    if task.kind != "train" or state.has_last_version() or state.lag(task) > state.spec.max_staleness:
        return False
    staying = (client for client in task.clients if not state.has_moved(task, client))
    return any((client, task.base, task.group) not in state.seen for client in staying)


def withdraw_at_end(sent: SentTasks, final: Final) -> None:
    """Withdraw the tasks of a run that has ended, except those that bring sites its result."""

    def brings_result(task: SentTask) -> bool:
        return bool(task.site) and (final.status, task.kind, task.base) == ("finished", "evaluate", final.version)

    try:
        if final.status == "finished":
            with_retries(lambda: sent.tell_final(final.run, final.version), PATIENCE_S)
        with_retries(lambda: sent.withdraw(final.run, final.status, lambda task: not brings_result(task)), PATIENCE_S)
    except StoreError as e:
        log.error("the tasks of a run that has ended were not stopped", run=final.run, error=e.message)
