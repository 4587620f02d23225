"""How the variants of a run share its versions.

Each version updates one variant, so with k variants an owner gets a k-th of the rounds. It then also needs only a k-th
of `rounds.min_updates`, but in its present variant. The run keeps these versions for it, however fast the others are.
"""

from collections import Counter
from collections.abc import Iterable

from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.state import RunState


def has_variants(state: RunState) -> bool:
    """Whether the run has several models by now."""
    return len(state.rounds) > 1


def share_of(state: RunState, updates: int) -> int:
    """Return what so many updates in a run with one model come to in this run. One stays one."""
    return min(updates, max(1, updates // max(1, len(state.roster.members))))


def lacking_updates(state: RunState, client: str, wanted: int) -> int:
    """Return how many updates a client lacks in its variant. wanted: as many as it would need with one model."""
    return max(0, share_of(state, wanted) - _updates_in_variant(state, client))


def _updates_in_variant(state: RunState, client: str) -> int:
    return state.updates_of(client) - state.placed.get(client, 0)


def merged_updates(state: RunState, clients: Iterable[str]) -> dict[str, int]:
    """Return how many updates of each client are in the model of its variant. Accepted ones are not there yet."""
    unmerged = Counter(client for _, client in state.accepted)
    return {client: _updates_in_variant(state, client) - unmerged[client] for client in clients}


def needs(state: RunState, now: float) -> dict[str, int]:
    """Return how many versions each variant still needs for its live owners. An accepted update needs one too."""
    wanted = share_of(state, state.spec.min_updates)
    return {group: max(0, wanted - fewest) for group, fewest in _fewest_merged(state, now).items()}


def unheard(state: RunState, now: float) -> set[str]:
    """Return the variants that lack the first update of a live owner. That update may change all variants."""
    if not (has_variants(state) and state.spec.min_updates):
        return set()
    return {group for group, fewest in _fewest_merged(state, now).items() if fewest < 1}


def _fewest_merged(state: RunState, now: float) -> dict[str, int]:
    """For each variant that can go on, the fewest updates of a live owner that are in its model."""
    fewest: dict[str, int] = {}
    for client, merged in merged_updates(state, owners.live_clients(state)).items():
        group = state.group_of(client)
        fewest[group] = min(merged, fewest.get(group, merged))
    return {group: merged for group, merged in fewest.items() if not is_stuck(state, group, now)}


def versions_for(state: RunState, group: str, now: float) -> int:
    """Return how many of the remaining versions the other variants can spare."""
    others = needs(state, now) | {group: 0} if has_variants(state) else {}
    return state.versions_left - sum(others.values())


def is_stuck(state: RunState, group: str, now: float) -> bool:
    """Whether the round of a variant has used up its retries in vain. Only a late update can still close it."""
    current = state.rounds[group]
    if current.retries < state.spec.retries:
        return False
    if owners.progress(state, group).reaches(owners.round_numbers(state, group).floor):
        return False
    tasks = [task for task in state.tasks_that("train") if task.group == group]
    has_ended = not tasks and current.batches > current.retries
    is_overdue = now >= current.opened_at + state.spec.deadline_s
    return has_ended or (is_overdue and all(task.started_at is None for task in tasks))
