"""Which variants may ask their owners, and which may make the next version.

In a synchronous run they take turns, so that the result does not depend on anybody's speed. Otherwise each goes at its
own pace, but leaves the last versions to those that need them (see `core.variants`).
"""

from dataclasses import dataclass

from quorate.orchestrator.engine.core import owners, stragglers, variants
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.messages import ALL


@dataclass(frozen=True)
class Turns:
    """served: the groups whose rounds go on, the oldest round first. closing: those of them that may close."""

    served: list[str]
    closing: list[str]


def turns(state: RunState, now: float) -> Turns:
    """While a worker refines the model of a closed round, the other groups go on only if the method `ensembles`."""
    if state.closing and not (state.rules.ensembles and state.versions_left > len(state.closing)):
        return Turns([], [])
    groups = owners.groups_online(state)
    if not variants.has_variants(state):
        return Turns([group for group in groups if group not in state.closing], groups)
    if stragglers.is_down_to_reserve(state):
        allowed = stragglers.may_use_reserve(state, now)
        groups = [group for group in groups if group in allowed]
    found = _in_step(state, groups, now) if stragglers.is_synchronous(state) else _at_own_pace(state, groups, now)
    return Turns([group for group in found.served if group not in state.closing], found.closing)


def _in_step(state: RunState, groups: list[str], now: float) -> Turns:
    """Only the oldest round closes. The others train meanwhile, if a version and all their slots are left for them."""
    by_age = sorted(groups, key=lambda group: (state.rounds[group].since, state.rounds[group].base, group))
    stuck = [group for group in by_age if variants.is_stuck(state, group, now)]
    queue = [group for group in by_age if group not in stuck][: state.versions_left]
    served = queue[:1]
    for group in () if _may_regroup(state, queue) else queue[1:]:
        if not state.rounds[group].batches and owners.round_numbers(state, group).in_flight > owners.free_slots(state):
            break
        served.append(group)
    return Turns(served + stuck, queue[:1])


def _may_regroup(state: RunState, queue: list[str]) -> bool:
    """Whether owners take turns to get their variants. Whom a round asks then depends on when it gets its slots."""
    return ALL in queue and state.spec.in_flight < len(state.roster.sites)


def _at_own_pace(state: RunState, groups: list[str], now: float) -> Turns:
    needs = variants.needs(state, now)
    left = state.versions_left - len(state.closing)
    needs |= {group: max(0, needs.get(group, 0) - 1) for group in state.closing}
    kept = {need: _kept_for_others(state, needs, need, now) for need in {0, *needs.values()}}
    closing = [group for group in groups if left > kept[needs.get(group, 0)]]
    if needs.get(ALL) and left <= _kept_for_newcomers(state):
        closing = [group for group in closing if group == ALL]
    return Turns(groups, closing)


def _kept_for_newcomers(state: RunState) -> int:
    """Each live owner without a variant may need a version that finds it one, and another that trains it."""
    newcomers = (client for client in owners.live_clients(state) if state.group_of(client) == ALL)
    unheard = sum(merged < 1 for merged in variants.merged_updates(state, newcomers).values())
    return min(2 * unheard, state.spec.versions // 2)


def _kept_for_others(state: RunState, needs: dict[str, int], own: int, now: float) -> int:
    """How many versions a variant must leave that needs `own` of them. If they are too few, the neediest go first.

    Each variant that has enough keeps one for the end, in which it can learn from the slow ones.
    """
    more = sum(max(0, need - own) for need in needs.values())
    if own or not more:
        return more
    reserve = stragglers.reserved_versions(state) if variants.unheard(state, now) else 0
    return max(reserve, more + sum(not need for need in needs.values()))
