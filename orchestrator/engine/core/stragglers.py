"""Says which owners a round waits for, and whether the model has settled for all live ones (docs/rounds.md).

A round waits for its quorum, for the owners that a masked sum needs, and at the end of the run for those that have not
had their say.

A client is live unless its site is offline or its tasks keep failing. It is done when it has counted
`rounds.min_updates` times, and the version with its last update has changed the model by less than `rounds.tolerance`.

A run that goes on at once *expects* a site that is still encoding, and a dead one for a while. The others train
until the model has settled, or until only the versions are left that the absent site would need. The run is then *on
hold*: it scores and delivers its current version as if that were the last. When the site answers or its time is over,
the run goes on, or ends for good.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from enum import Enum
from math import inf
from statistics import median_low

from quorate.orchestrator.engine.core import owners, variants
from quorate.orchestrator.engine.core.mode import Demand
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.experiment.straggler_policy import Reason
from quorate.schemas.causes import Cause
from quorate.schemas.messages import ALL
from quorate.schemas.rounds import contraction
from quorate.schemas.run_records import OpenTask

MAX_ENCODING_ATTEMPTS = 200
"""How often a site may ask for more time to encode its images. With the default deadline that is about a day."""


@dataclass(frozen=True)
class Required:
    """The owners of a task, or a joining site, for which a round stays open. reason: a `Reason`, or a mode's."""

    task: OpenTask
    reason: Enum


def required_owners(state: RunState, group: str, now: float) -> list[Required]:
    """Return the live owners for which the round of a group stays open, even after its grace period and its deadline.

    The first reason that applies decides, so that a run says what `quorate check` has said.
    """
    demand = owners.demand(state)
    always = state.rules.policy.why_rounds_wait(_owner_count(state))
    live = _live_tasks(state, group, demand, now)
    everybody = always or _why_all_are_needed(state, group)
    required = []
    for task in live:
        is_demanded = demand.reason and not demand.awaited.isdisjoint(task.clients)
        if reason := demand.reason if is_demanded else everybody:
            required.append(Required(task, reason))
    if not everybody:
        demanded = {one.task.task_id for one in required}
        others = [task for task in live if task.task_id not in demanded]
        required += [Required(task, Reason.END) for task in _needed_for_end(state, group, others, now)]
    joining = _needed_for_end(state, group, _awaited_in_rounds(state), now)
    return required + [Required(task, Reason.END) for task in joining]


def is_synchronous(state: RunState) -> bool:
    """Whether every round waits for all live owners."""
    return state.rules.policy.why_rounds_wait(_owner_count(state)) is not None


def _owner_count(state: RunState) -> int:
    """A site that has not joined counts as one owner."""
    return len(state.roster.sites) + len(set(state.rules.sites) - state.joined_sites())


def _why_all_are_needed(state: RunState, group: str) -> Reason | None:
    """Why this round can spare nobody, although others of the run can."""
    progress = owners.progress(state, group)
    if not progress.reaches(min(owners.round_numbers(state, group).floor, progress.asked)):
        return Reason.TOO_FEW
    if state.rules.policy.reuses_shares and not state.latest:
        return Reason.WHOLE_SUM
    if _would_expose_first_share(state):
        return Reason.FIRST_SHARE
    return Reason.MOMENTS if _needs_all_moments(state) else None


def _needs_all_moments(state: RunState) -> bool:
    """Late moments are rejected. That would waste a privacy budget, or spoil a head that is fitted only once."""
    is_opening = state.version - state.first_version < state.rules.moment_rounds
    return is_opening and (state.rules.limits.needs_all_moments or bool(state.rules.policy.opening))


def _would_expose_first_share(state: RunState) -> bool:
    """Whether a new owner would enter the running sum with fewer than `floor` others."""
    accepted = state.accepted_clients()
    is_few = state.rules.policy.reuses_shares and len(accepted) <= state.spec.floor
    return is_few and any(state.updates_of(client) == 1 and client not in state.latest for client in accepted)


def _needed_for_end(state: RunState, group: str, tasks: list[OpenTask], now: float) -> list[OpenTask]:
    """Those of the tasks without which the run cannot end, once the others have converged or few versions are left."""
    if not tasks or is_down_to_reserve(state):
        return tasks
    if state.accepted and _are_done(state, state.accepted_clients()):
        return [task for task in tasks if task.kind == "describe" or not _are_done(state, task.clients)]
    left = variants.versions_for(state, group, now)
    return [task for task in tasks if _versions_needed(state, task) >= left]


def _versions_needed(state: RunState, task: OpenTask) -> int:
    """How many versions the run must keep for the owners of a task. A site that encodes needs one more to join."""
    updates = state.spec.min_updates
    if not updates:
        return 0
    if task.kind == "describe":
        return updates + 1
    if _is_dominant(state, task):
        updates = max(updates, state.spec.versions // 2)
    return max(variants.lacking_updates(state, client, updates) for client in task.clients)


def must_hold(state: RunState, now: float) -> bool:
    """Whether the run can do nothing more until an expected site answers."""
    if not state.expected_sites():
        return False
    if not state.versions_left:
        return is_down_to_reserve(state)
    is_idle = all(state.status(task.site).is_offline for task in state.tasks_that("train"))
    return (is_idle and is_down_to_reserve(state) and not may_use_reserve(state, now)) or has_settled(state, now)


def reserved_versions(state: RunState) -> int:
    """Return how many versions the run keeps for an absent owner: `min_updates` of them, but at most half of all.

    A single one would not do where its first update only finds its variant.
    """
    updates = state.spec.min_updates
    if updates == 1 and variants.has_variants(state) and ALL in state.rounds:
        updates = 2
    return min(updates, state.spec.versions // 2)


def is_down_to_reserve(state: RunState) -> bool:
    """Whether the remaining versions are kept for an expected site."""
    if not state.expected_sites():
        return False
    reserve = range(1, reserved_versions(state) + 1)
    for mode in state.rules.modes:
        reserve = mode.reserve(state, reserve)
    return state.versions_left in reserve


def may_use_reserve(state: RunState, now: float) -> set[str]:
    """Return the variants that need reserved versions for a live owner's first update.

    The last two stay for a site that has yet to join: one finds its variant, and the other trains that.
    """
    return set() if state.versions_left <= 2 and joining_sites(state) else variants.unheard(state, now)


def joining_sites(state: RunState) -> frozenset[str]:
    """Return the expected sites that have not joined yet."""
    return state.expected_sites().difference(state.joined_sites())


def joining_tasks(state: RunState) -> list[OpenTask]:
    """Return the invitations of the sites that are reading or encoding their images."""
    encoding = state.sites_that_are("encoding")
    return [task for task in state.tasks_that("describe") if task.site in encoding] if encoding else []


def has_settled(state: RunState, now: float) -> bool:
    """Whether all live clients are done, and the rounds wait for no new site."""
    if not (state.spec.tolerance and state.commit.counted) or _awaited_in_rounds(state):
        return False
    last = {update.client for update in state.commit.counted}
    return _are_done(state, last | _present_clients(state, now))


def all_have_counted(state: RunState, now: float) -> bool:
    """Whether all live clients have their `min_updates` in the model, and no site is about to join."""
    if joining_tasks(state):
        return False
    wanted = variants.share_of(state, state.spec.min_updates)
    return all(merged >= wanted for merged in variants.merged_updates(state, _present_clients(state, now)).values())


def slow_sites(state: RunState) -> set[str]:
    """Return the sites that still owe an update, or whose last one took a grace period longer than the median."""
    counted = state.commit.counted
    usual_s = median_low([update.seconds for update in counted] or [0.0])
    slow = [update.client for update in counted if update.seconds > usual_s + state.spec.grace_after(usual_s)]
    sites = (state.roster.sites[client] for client in (*slow, *state.training_clients()))
    return {site for site in sites if site}


def may_keep_encoding(task: OpenTask, cause: str) -> bool:
    """Whether a site that cannot do a task for this cause gets more time."""
    return cause == Cause.STILL_ENCODING and task.attempt < MAX_ENCODING_ATTEMPTS


def _awaited_in_rounds(state: RunState) -> list[OpenTask]:
    """The joining tasks, if the run cannot hold for them."""
    return [] if state.rules.policy.goes_on_at_once else joining_tasks(state)


def _live_tasks(state: RunState, group: str, demand: Demand, now: float) -> list[OpenTask]:
    """The training tasks of live clients."""
    is_pool_there = now < state.pool_gone_at()
    offline = state.offline_sites()
    ledger = state.ledger
    spares_nobody = is_synchronous(state)

    def is_live(client: str) -> bool:
        if client in demand.excluded:
            return False
        if spares_nobody or client in demand.awaited:  # a failing client can only recover in a round that waits
            return not ledger.has_timed_out(client)
        return not ledger.is_failing(client)

    tasks = (task for task in state.tasks_that("train") if task.group == group and any(map(is_live, task.clients)))
    return [task for task in tasks if (task.site not in offline if task.site else is_pool_there)]


def _present_clients(state: RunState, now: float) -> set[str]:
    """The live clients, without those that a simulation has sent away."""
    return owners.live_clients(state).difference(owners.absent_clients(state, now))


def _is_dominant(state: RunState, task: OpenTask) -> bool:
    """Whether the task is of a large site with most of the images. The run keeps half of its versions for it."""
    images = state.images_of(task)
    if state.spec.working_s(images) <= state.spec.slow_task_s and not state.spec.task_s:
        return False
    splits = [split for site in state.descriptions for split in site.clients.values()]
    return not any(split.uncounted for split in splits) and 2 * images > sum(split.images for split in splits)


def _lacking_updates(state: RunState, client: str) -> int:
    return variants.lacking_updates(state, client, state.spec.min_updates)


def _are_done(state: RunState, clients: Iterable[str]) -> bool:
    """Beside a slow owner, one more round is expensive. So what counts is the change that it is expected to bring.

    A larger tolerance would not do: a set that needs ten rounds may have the same last change as one that needs two.
    """
    tolerance = state.spec.tolerance or 0.0
    share = 1.0
    if _has_slow_owner(state):
        share = contraction(state.first_changes)
    elif state.first_changes and state.version <= state.first_version + 2:
        tolerance = 0.0  # after a good start, the first two changes are small even if the solver is far from done
    return all(
        not _lacking_updates(state, client) and share * state.changes.get(client, inf) < tolerance for client in clients
    )


def _has_slow_owner(state: RunState) -> bool:
    """Whether the last version has a late update, or lacks that of a site that is online."""
    if any(update.base < state.version - 1 for update in state.commit.counted):
        return True
    offline = state.offline_sites()
    return any(state.lag(task) for task in state.tasks_that("train") if task.site not in offline)
