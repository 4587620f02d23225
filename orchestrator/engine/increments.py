"""Keeps the running sum of an `incremental` method equal to the sum of the shares that its clients remember.

With secure aggregation, every sum has the same members. A later first update would be the only one in its sum with the
tensors that are sent once. A sum without one member spans the others' features, and so isolates that member's tensors.
"""

from collections.abc import Collection, Iterable

from quorate.compute.tensors import Tensors
from quorate.learning.method import Method
from quorate.orchestrator.engine.events import record_lost
from quorate.orchestrator.engine.run_state import RunState
from quorate.schemas.messages import ClientResult, Rejected
from quorate.schemas.run_records import OpenTask

TOO_LATE = Rejected(reason="first update", detail="after version 1 the masks of the others would not hide it")
HEAD_IS_FITTED = Rejected(reason="first update", detail="it holds only moments, and version 1 has them already")
STARTED_ANEW = Rejected(reason="started anew", detail="it belongs to the early model")


def update_form(method: Method, model: Tensors, *, is_first: bool) -> Tensors:
    """The names and shapes of a client's first update, or of a later one."""
    form = method.form(model) if model else model
    return {name: t for name, t in form.items() if is_first or name not in method.traits.once}


def rejection(state: RunState, task: OpenTask, result: ClientResult) -> Rejected | None:
    """Why adding this change would put the sum out of step with its client, or None."""
    if state.has_missed_start(result.client):
        return TOO_LATE
    if state.private.get(result.client) != task.private.get(result.client):
        return Rejected(reason="counted", detail=f"another update of {result.client} has made this change")
    if result.private is None or result.metrics.get("private_lost"):
        return Rejected(reason="private state", detail="it is lost, so the owner's earlier share stays in the sum")
    return None


def end_joint_start(state: RunState, at: float) -> None:
    """Reject first updates that came while version 1 was being closed, and warn of the clients that it lacks."""
    _reject_accepted(state, state.roster.sites, TOO_LATE, at)
    warn_of_latecomers(state, _of_willing_sites(state), at)


def void_updates(state: RunState, clients: Collection[str], why: Rejected, at: float) -> None:
    """Give up the waiting updates and the tasks of these clients, so that the next round asks them again."""
    _reject_accepted(state, clients, why, at)
    for task in state.training_tasks():
        if any(client in clients for client in task.clients):
            state.expire(task.task_id)
            record_lost(state, task, at, why.reason)


def _reject_accepted(state: RunState, clients: Collection[str], why: Rejected, at: float) -> None:
    for a in state.revoke_accepted(clients):
        facts = {"task": a.task_id, "base": a.base, "group": a.group, "bytes": 0, **why.model_dump()}
        state.journal.record("rejected", at, state.version, a.client, **facts)


def warn_of_latecomers(state: RunState, clients: Iterable[str], at: float) -> None:
    """Record a warning if some of these clients can never train."""
    if not state.pending_restart and (missing := sorted(filter(state.has_missed_start, clients))):
        reason = (
            f"{_named(missing)} missed version 1, and with secure aggregation this method takes no owner later "
            "(start all sites first, and raise start_s, rounds.in_flight, rounds.deadline_s or rounds.retries)"
        )
        state.journal.record("warned", at, state.version, reason=reason)


def warn_of_unheard(state: RunState, at: float) -> None:
    """Record a warning if the last version lacks the images of some clients. Reports name sites that were asked."""
    asked_at_sites = {client for client in state.ledger.entries if state.roster.sites.get(client)}
    if missing := sorted(_of_willing_sites(state) - state.private.keys() - asked_at_sites):
        reason = (
            f"no update of {_named(missing)} was counted, so the model has not learned from their images (raise "
            "rounds.in_flight and rounds.quorum)"
        )
        state.journal.record("warned", at, state.version, reason=reason)


def _of_willing_sites(state: RunState) -> set[str]:
    """The clients that train, without those whose site has said why it does not."""
    return {client for client, site in state.roster.sites.items() if site not in state.refused}


def _named(clients: list[str]) -> str:
    return clients[0] + (f" and {len(clients) - 1} more" if clients[1:] else "")
