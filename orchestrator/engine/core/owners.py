"""Who may be asked to train, who is needed, and how far the round of a group is.

A task takes a slot of `in_flight` until it is answered or expires. That of an offline site takes none.
The clients of one task share its deadline, and their results equal those of separate tasks to within 1e-5.
"""

from collections.abc import Collection, Set
from math import inf

from quorate.orchestrator.engine.core.mode import NO_DEMAND, Demand
from quorate.orchestrator.engine.core.round_rule import Progress, share
from quorate.orchestrator.engine.core.short_tasks import too_slow
from quorate.orchestrator.engine.core.state import RunState
from quorate.protection.label_rules import exposed_labels
from quorate.schemas.decisions import Closed
from quorate.schemas.errors import AggregationError
from quorate.schemas.messages import ALL
from quorate.schemas.privacy import MAX_SUMMANDS
from quorate.schemas.rounds import Rounds
from quorate.schemas.run_records import Accepted, OpenTask

# --- what the modes demand


def demand(state: RunState) -> Demand:
    """Return what all modes together ask of the open round. The first reason counts."""
    total = NO_DEMAND
    for mode in state.rules.modes:
        if (more := mode.demand(state)) is not NO_DEMAND:
            total = Demand(
                members=total.members | more.members,
                needed=total.needed | more.needed | more.members,
                awaited=total.awaited | more.awaited | more.needed | more.members,
                reason=total.reason or more.reason,
                excluded=total.excluded | more.excluded,
            )
    return total


def lacking_members(state: RunState) -> Set[str]:
    """Return the clients that every version needs, and that have no update in the open round."""
    members = demand(state).members
    return members - state.accepted_clients() if members else members


def needed_clients(state: RunState, group: str) -> Set[str]:
    """Return the clients without which the open round of a group does not close."""
    needed = demand(state).needed
    return needed if len(state.rounds) == 1 else {client for client in needed if state.group_of(client) == group}


# --- groups and slots


def groups_in_turn(state: RunState) -> list[str]:
    """Return the groups that have clients who train, the one whose round has been open longest first.

    On a virtual clock without simulated latency all rounds open at the same time: then the version decides.
    """
    rounds = state.rounds
    if len(rounds) == 1:
        return list(rounds)
    with_clients = set(state.roster.members or rounds) & set(rounds)
    return sorted(with_clients, key=lambda group: (rounds[group].opened_at, rounds[group].base, group))


def groups_online(state: RunState) -> list[str]:
    """Return the groups in turn, without those that have no update and can get none, unless no other is left."""
    in_turn = groups_in_turn(state)
    if not (absent := _absent_sites(state)):
        return in_turn
    online = {state.roster.home[client] for client, site in state.roster.sites.items() if site not in absent}
    online |= {update.group for update in state.accepted.values()}
    return [group for group in in_turn if group in online] or in_turn


def _absent_sites(state: RunState) -> Set[str]:
    return state.offline_sites().union(state.refusals())


def round_numbers(state: RunState, group: str = ALL) -> Rounds:
    """Return the group's share of the experiment's numbers of clients; all of them if it is the only group.

    One of several groups goes on with the clients that it has left.
    """
    if len(state.rounds) == 1:
        return state.spec
    members = state.roster.members.get(group, ())
    if len(members) == len(state.roster.sites):
        return state.spec
    numbers = share(state.spec, len(members), len(state.roster.sites))
    if not (absent := _absent_sites(state)):
        return numbers
    present = sum(state.roster.sites[client] not in absent for client in members)
    return numbers.model_copy(update={"floor": max(1, min(numbers.floor, present))})


def budget(state: RunState, group: str = ALL) -> int:
    """Return how many clients of the group may be asked now."""
    if state.spec.refill == "at_close" and not (asks_anybody(state, group) or unasked_clients(state, group)):
        return 0
    unused = round_numbers(state, group).in_flight - _taken_slots(state, group)
    return max(0, min(unused, free_slots(state)))


def asks_anybody(state: RunState, group: str) -> bool:
    """Whether the round has just opened or been retried, or a site has just joined."""
    current = state.rounds[group]
    return current.batches <= current.retries or state.has_newcomers


def unasked_clients(state: RunState, group: str) -> list[str]:
    """Return the free clients that a mode awaits. They are asked as soon as slots are free, if one sum can hold all."""
    awaited = demand(state).awaited
    if not 0 < len(awaited) <= MAX_SUMMANDS:
        return []
    return [client for client in free_clients(state, group) if client in awaited]


def free_slots(state: RunState) -> int:
    """Return how many more clients may be in flight, over all groups."""
    return state.spec.in_flight - _taken_slots(state)


def _taken_slots(state: RunState, group: str | None = None) -> int:
    """Offline sites take none, or a site with several clients could block all."""
    exempt = state.offline_sites()
    tasks = state.tasks_that("train")
    return sum(len(task.clients) for task in tasks if group in (None, task.group) and task.site not in exempt)


# --- who may be asked


def consenting_clients(state: RunState, group: str = ALL) -> list[str]:
    """Return the clients of the group that train, without those whose sites refuse. They are sorted."""
    clients = state.roster.members.get(group, [])
    if not (refusals := state.refusals()):
        return clients
    return [client for client in clients if state.roster.sites[client] not in refusals]


def willing_clients(state: RunState, group: str = ALL) -> list[str]:
    """Return those of the consenting clients that no mode excludes."""
    clients = consenting_clients(state, group)
    if not (excluded := demand(state).excluded):
        return clients
    return [client for client in clients if client not in excluded]


def free_clients(state: RunState, group: str = ALL) -> list[str]:
    """Return the willing clients that may be asked.

    They have no open task, were not asked since the round was opened or retried (so a client whose updates are
    rejected is not asked forever), and have not counted for this base.
    """
    current = state.rounds[group]
    clients = willing_clients(state, group)
    counted = (client for client, base, of in state.seen if (base, of) == (current.base, group))
    taken = {*state.training_clients(), *current.tried, *counted}
    may_move = len(state.rounds) > 1 and state.spec.refill == "at_close"  # with the version that counts its update
    if may_move or state.rules.limits.counts_owner_once:
        taken |= state.accepted_clients()
    if state.ledger.max_updates:
        taken.update(filter(state.ledger.is_exhausted, clients))
    return [client for client in clients if client not in taken]


def live_clients(state: RunState) -> set[str]:
    """Return the willing clients of all groups, unless their sites are offline or their tasks keep failing."""
    willing = (client for group in state.rounds for client in willing_clients(state, group))
    offline = state.offline_sites()
    online = (client for client in willing if state.roster.sites[client] not in offline)
    return {client for client in online if not state.ledger.is_failing(client)}


def absent_clients(state: RunState, now: float) -> dict[str, float]:
    """Return the simulated clients that are away, and when each comes back."""
    return state.rules.simulation.away(state.roster.sites, now)


# --- how far a round is


def progress(state: RunState, group: str = ALL) -> Progress:
    """Return the numbers that the round rule asks for."""
    current = state.rounds[group]
    accepted = [update for update in state.accepted.values() if update.group == group]
    tasks = [task for task in state.tasks_that("train") if task.group == group]
    lags = {base: state.lag(task) for base, task in {task.base: task for task in tasks}.items()}
    max_staleness = state.spec.max_staleness
    in_flight = [task for task in tasks if lags[task.base] <= max_staleness]
    offline = state.offline_sites()
    overdue = _overdue(state, in_flight, group) if state.spec.grace_factor else []
    return Progress(
        accepted_at=tuple(sorted([update.at for update in accepted])),
        asked=current.asked,
        in_flight=sum([len(task.clients) for task in in_flight]),
        opened_at=current.opened_at,
        next_expiry=state.open.next_due(),
        clients_needed=_clients_needed(state, group, {update.client for update in accepted}),
        offline=sum(len(task.clients) for task in tasks if task.site in offline) if offline else 0,
        overdue=sum(len(task.clients) for task in overdue if task.site not in offline),
        fresh_at=min((update.at for update in accepted if update.base == current.base), default=inf),
    )


def _overdue(state: RunState, tasks: list[OpenTask], group: str) -> list[OpenTask]:
    """The tasks that have missed a round, or whose owners are known to miss the grace period."""
    slow = _known_to_be_slow(state) | too_slow(state, tasks, group)
    return [task for task in tasks if state.lag(task) or not slow.isdisjoint(task.clients)]


def _known_to_be_slow(state: RunState) -> set[str]:
    """Those whose update was late for the last version, if the run assumes that they would be late again."""
    if not state.rules.limits.passes_over_slow:
        return set()
    return {update.client for update in state.commit.counted if update.base < state.version - 1}


def _clients_needed(state: RunState, group: str, accepted: Set[str]) -> int:
    return max(fewest_clients(state, group) - len(accepted), len(needed_clients(state, group) - accepted))


def fewest_clients(state: RunState, group: str = ALL) -> int:
    """Return of how many clients the round needs updates, even if fewer could be asked."""
    fewest = state.rules.least
    if state.refusals():
        fewest = max(fewest, round_numbers(state, group).floor)
    if _would_expose_labels(state):
        fewest = max(fewest, len(state.accepted_clients()) + 1)
    return fewest


def _would_expose_labels(state: RunState) -> bool:
    """Whether too few of the accepted clients record some label that a masked run learns (see `label_rules`)."""
    sites = state.descriptions if state.rules.limits.guards_rare_labels else ()
    if not any(site.recorded for site in sites):
        return False
    least = state.rules.least
    return not exposed_labels(sites, least, state.accepted_clients()) <= exposed_labels(sites, least)


# --- when a round closes


def missing_clients(state: RunState, group: str = ALL) -> tuple[str, ...]:
    """Return the clients that were asked in the open round of the group and have no accepted update."""
    present = {update.client for update in state.accepted.values() if update.group == group and not state.lag(update)}
    asked = {client for task in _tasks_of_round(state, group) for client in task.clients}
    return tuple(sorted(asked - present))


def waiting_times(state: RunState, closed: Closed, at: float) -> dict[str, float]:
    """Return how many seconds the run has waited for each client that a closed round does without."""
    tasks = _tasks_of_round(state, closed.group)
    return {client: at - task.asked_at for task in tasks for client in task.clients if client in closed.without}


def _tasks_of_round(state: RunState, group: str) -> list[OpenTask]:
    tasks = (*state.open.values(), *state.expired.values())
    return [task for task in tasks if task.kind == "train" and task.group == group and not state.lag(task)]


def counted_updates(state: RunState, closed: Closed) -> list[Accepted]:
    """Return the updates that a closing counts, in client order. Raises AggregationError if one of them is missing."""
    keys = set(closed.counted)
    counted = [update for key, update in state.accepted.items() if key in keys]
    if gone := len(keys) - len(counted):
        raise AggregationError(f"{gone} counted updates of version {state.version + 1} are gone")
    return sorted(counted, key=lambda update: (update.client, update.base))


def stand_ins(state: RunState, counted: Collection[Accepted]) -> list[Accepted]:
    """With `keep_latest`, return the last counted updates of the clients that are still working on their next one.

    Only updates for the group of the counted ones stand in. `RunState.latest` has none from a client's earlier group.
    A client whose site is offline or whose task has expired is left out, so that it does not hold the others back.
    If sites are offline within seconds, their updates stay for a few versions.
    """
    if not state.spec.keep_latest:
        return []
    working = {*state.training_clients(), *state.accepted_clients()} - {update.client for update in counted}
    closing = {update.group for update in counted}
    kept = (state.latest[client] for client in sorted(working) if client in state.latest)
    latest = [update for update in kept if update.group in closing]
    oldest = state.version - state.spec.kept_versions if state.rules.policy.goes_on_at_once else inf
    offline = state.offline_sites()
    return [update for update in latest if state.roster.sites[update.client] not in offline or update.base >= oldest]


def model_origins(state: RunState) -> set[tuple[int, str]]:
    """Return the version and group of each model that a task or an update starts from, now or in this round."""
    given_up = {(task.base, task.group) for task in state.expired.values()}
    waiting = {(update.base, update.group) for update in state.accepted.values()}
    admissible = {(base, group) for group, current in state.rounds.items() for base in current.bases}
    begun = {(task.base, task.group) for task in state.open.values() if task.kind != "describe"}
    newest = {(current.base, group) for group, current in state.rounds.items()}
    return begun | waiting | (given_up & admissible) | newest
