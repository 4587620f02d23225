"""Why an update cannot count, whatever it holds. `effects.admission` then checks what it holds."""

from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.messages import ClientResult, Manifest, Rejected, TaskFailure
from quorate.schemas.run_records import OpenTask

TOO_LATE = Rejected(reason="first update", detail="after version 1 the masks of the others would not hide it")
HEAD_IS_FITTED = Rejected(reason="first update", detail="it holds only moments, and their round is over")
STAGE_IS_OVER = Rejected(reason="earlier stage", detail="it belongs to the rounds that have prepared the training")
STARTED_ANEW = Rejected(reason="started anew", detail="it belongs to the early model")


def is_awaited(state: RunState, manifest: Manifest) -> bool:
    """Whether a manifest is the first answer to a task of this run that is open or may count late."""
    is_new = manifest.task_id not in state.held
    return is_new and manifest.run == state.rules.run and state.find(manifest) is not None


def failed_task(state: RunState, failure: TaskFailure) -> OpenTask | None:
    """Return the open task whose current attempt has failed; None if the failure is no news."""
    task = state.open.get(failure.task_id)
    if task is None or failure.task_id in state.held:
        return None
    return task if (failure.run, failure.attempt) == (state.rules.run, task.attempt) else None


def rejection(state: RunState, task: OpenTask, result: ClientResult) -> Rejected | None:
    """Return why an update does not count; None if only its content can speak against it."""
    client = result.client
    if state.has_last_version() or state.deleted_behaviour:
        return Rejected(reason="run over", detail="the last version is committed")
    if (client, task.base, task.group) in state.seen:
        return Rejected(reason="counted", detail=f"{client} has counted for version {task.base}")
    if state.has_moved(task, client):
        return Rejected(reason="moved", detail=f"{client} is not in {task.group} any more")
    return _too_late(state, task) or _out_of_step(state, task, result) or _beyond_limits(state, client)


def _too_late(state: RunState, task: OpenTask) -> Rejected | None:
    if has_moments(state, task) and task.base != state.version:
        return HEAD_IS_FITTED
    if is_of_earlier_stage(state, task.base):
        return STAGE_IS_OVER
    if state.lag(task) > state.spec.max_staleness:
        return Rejected(reason="too stale", detail=f"lags more than {state.spec.max_staleness} versions")
    return None


def has_moments(state: RunState, task: OpenTask) -> bool:
    """Whether the update of a task holds the moments of its features."""
    return 0 <= task.base - state.first_version < state.rules.moment_rounds


def is_of_earlier_stage(state: RunState, base: int) -> bool:
    """Whether the method has ended its preparation since this version."""
    is_preparing = state.rules.is_preparing
    return is_preparing(base - state.first_version) and not is_preparing(state.version - state.first_version)


def _out_of_step(state: RunState, task: OpenTask, result: ClientResult) -> Rejected | None:
    """The running sum of an incremental method must stay equal to the sum of the shares that its clients remember."""
    client = result.client
    if not state.rules.is_incremental:
        return None
    if client in owners.demand(state).excluded:
        return TOO_LATE
    if state.private.get(client) != task.private.get(client):
        return Rejected(reason="counted", detail=f"another update of {client} has made this change")
    if result.private is None or result.metrics.get("private_lost"):
        return Rejected(reason="private state", detail="it is lost, so the owner's earlier share stays in the sum")
    return None


def _beyond_limits(state: RunState, client: str) -> Rejected | None:
    if state.ledger.is_exhausted(client):
        return Rejected(reason="privacy budget", detail=f"{client} has taken part {state.ledger.max_updates} times")
    if state.rules.limits.counts_owner_once and client in state.accepted_clients():
        return Rejected(reason="counted", detail=f"{client} has an update in this version")
    return None
