"""Tells Celery's monitors why a run does without a task of which its worker has said nothing.

The rule that ends the wait, such as a deadline, is often not the cause. As in `site list`, a site is offline if none
of its workers holds its claim. The run's own list of offline sites lags by a deadline, and has busy sites too.
"""

from quorate.infra.runtime import Runtime
from quorate.infra.state_store.state import claim_name
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Cause, Reason
from quorate.schemas.disk_faults import SILENT_LOSSES
from quorate.schemas.errors import StoreError
from quorate.schemas.run_records import OpenTask

NOT_BEGUN = Cause.NOT_BEGUN.reason()


def report(runtime: Runtime, run: str, task: OpenTask, reason: Reason) -> None:
    """Report a task with the run's reason, but let the claim decide whether its site is offline."""
    if _is_offline(runtime, task):
        reason = Cause.OFFLINE.reason()
    elif reason.code == Cause.OFFLINE:
        reason = NOT_BEGUN
    runtime.report_lost(run, task, reason.words)


def report_outdated(runtime: Runtime, run: str, state: RunState, task: OpenTask) -> None:
    """Report a task whose update would no longer count."""
    if task.group not in state.rounds or not state.is_outdated(task):
        report(runtime, run, task, Cause.MOVED.reason("its owners have moved to another variant"))
    else:
        report(runtime, run, task, NOT_BEGUN if task.started_at is None else Cause.TOO_STALE.reason())


def report_missing(runtime: Runtime, run: str, task: OpenTask, reason: Reason) -> None:
    """Report a task that `liveness` misses. If its queue is not empty, it may only wait there. Raises StoreError."""
    if reason.code in SILENT_LOSSES:
        runtime.report_lost(run, task, reason.words)
    else:
        report(runtime, run, task, NOT_BEGUN if runtime.bus.backlog(task.site) else reason)


def report_at_end(runtime: Runtime, run: str, state: RunState) -> None:
    """Report the tasks of absent sites. The other workers report theirs."""
    for task in state.unanswered():
        if task.sent and (state.status(task.site).is_offline or _is_offline(runtime, task)):
            report(runtime, run, task, NOT_BEGUN)


def _is_offline(runtime: Runtime, task: OpenTask) -> bool:
    try:
        return task.site is not None and runtime.state.owner(claim_name(task.site)) is None
    except StoreError:  # a message for monitors must not stop the run
        return False
