"""Asks free clients to train, as many as there are slots. The selector, a plugin in `selectors/`, picks among them."""

from collections.abc import Iterable, Mapping
from itertools import count
from math import inf
from random import Random

from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.actions import Actions
from quorate.orchestrator.engine.core.decide import tasks
from quorate.orchestrator.engine.core.short_tasks import with_portions
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.base import derive
from quorate.schemas.messages import ALL, BlobRef
from quorate.schemas.run_records import OpenTask

LARGEST_STACKED_ROUND = 128 * 1024 * 1024
"""Updates are stacked only if those of a round take at most so many bytes, because stacks stay in memory."""


def ask(state: RunState, group: str, now: float) -> Actions:
    """Ask the clients that the selector picks. A round that can ask nobody says so once, and then waits or retries."""
    if not (budget := owners.budget(state, group)):
        return ()
    refills = state.spec.refill == "at_arrival"
    asks_anybody = refills or owners.asks_anybody(state, group)
    free = owners.free_clients(state, group) if asks_anybody else owners.unasked_clients(state, group)
    away = owners.absent_clients(state, now)
    present = [client for client in free if client not in away]
    awaited = owners.demand(state).awaited
    if not present and (refills or awaited or next_return(state, group, now) < inf):
        return ()
    picked = _pick_online_first(state, present, budget, group)
    picked = picked or [client for client in present if client in awaited][:budget]  # a selector cannot leave them out
    if not picked and refills:
        return ()
    new = training_tasks(state, picked, now, group, stack=_may_stack(state, group))
    return [tasks.ask(state, with_portions(state, new), group)]


def next_return(state: RunState, group: str, now: float) -> float:
    """Return when the next absent client of a group that could be asked comes back; infinity if there is none."""
    away = owners.absent_clients(state, now)
    free = owners.free_clients(state, group) if away and owners.budget(state, group) else []
    return min((away[client] for client in free if client in away), default=inf)


def _pick_online_first(state: RunState, free: list[str], budget: int, group: str) -> list[str]:
    """Clients of offline sites get only the slots that are left."""
    offline_sites = state.offline_sites()
    offline = [client for client in free if state.roster.sites[client] in offline_sites]
    online = [client for client in free if state.roster.sites[client] not in offline_sites]
    return [*_pick(state, online, budget, group), *offline][:budget]


def _pick(state: RunState, free: list[str], budget: int, group: str) -> list[str]:
    """Whatever a selector returns, only free clients are asked, each once, within the budget."""
    current = state.rounds[group]
    of_group = () if group == ALL else (group,)
    random = Random(derive(state.rules.experiment.seed, current.base, "select", current.batches, *of_group))
    allowed = set(free)
    picked = dict.fromkeys(state.rules.selector.pick(free, budget, random))
    return [client for client in picked if client in allowed][:budget]


def _may_stack(state: RunState, group: str) -> bool:
    if not state.rules.may_stack:
        return False
    model = state.model_blobs[state.rounds[group].base][group]
    return max(state.spec.in_flight, state.spec.quorum) * model.size <= LARGEST_STACKED_ROUND


def training_tasks(
    state: RunState, picked: Iterable[str], now: float, group: str = ALL, *, stack: bool = False
) -> tuple[OpenTask, ...]:
    """Return the tasks in which the picked clients train the model of their group. Those of a site may share a task.

    stack: those who share a task upload their updates together.
    """
    base = state.rounds[group].base
    shared = _share_tasks(picked, state.roster.sites, state.spec.clients_per_task)
    return tuple(
        OpenTask(
            task_id=task_id,
            kind="train",
            base=base,
            group=group,
            clients=clients,
            site=state.roster.sites[clients[0]],
            attempt=1,
            asked_at=now,
            private=private_states(state, clients),
            stacked=stack and len(clients) > 1,
        )
        for task_id, clients in zip(_new_ids(state, base, shared), shared, strict=True)
    )


def private_states(state: RunState, clients: Iterable[str]) -> dict[str, BlobRef]:
    """Return the private state of those clients that have one."""
    return {client: state.private[client] for client in clients if client in state.private}


def _new_ids(state: RunState, base: int, shared: list[tuple[str, ...]]) -> list[str]:
    """After the stream was emptied, the next numbers may be taken already."""
    numberings = (enumerate(shared, first) for first in count(state.seq))
    candidates = ([f"v{base}-{clients[0]}-{number}" for number, clients in numbered] for numbered in numberings)
    return next(ids for ids in candidates if not any(map(state.knows, ids)))


def _share_tasks(picked: Iterable[str], site_of: Mapping[str, str | None], most: int) -> list[tuple[str, ...]]:
    """The clients of each task, in the order picked."""
    shared: list[list[str]] = []
    filling: dict[str | None, list[str]] = {}
    for client in picked:
        site = site_of[client]
        if site not in filling or len(filling[site]) == most:
            filling[site] = []
            shared.append(filling[site])
        filling[site].append(client)
    return [tuple(clients) for clients in shared]
