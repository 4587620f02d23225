"""Says which owners a round needs and why, and whether the model has settled for all live ones (docs/rounds.md).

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

from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.mode import Demand
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.experiment.straggler_policy import Reason
from quorate.schemas.causes import Cause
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

    If the policy makes every round wait, they get its reason, so that a run says what `quorate check` has said.
    """
    demand = owners.demand(state)
    live = [task for task in _live_tasks(state, demand, now) if task.group == group]
    reasons = _reasons(state, group, live)
    for task in live:
        if demand.reason and not demand.awaited.isdisjoint(task.clients):
            reasons[task.task_id] = Required(task, demand.reason)
    required = list(reasons.values())
    if always := required and state.rules.policy.why_rounds_wait(len(owners.willing_clients(state))):
        return [Required(one.task, always) if one.task.kind == "train" else one for one in required]
    return required


def _reasons(state: RunState, group: str, live: list[OpenTask]) -> dict[str, Required]:
    """By their ids, the tasks that a round needs. The first rule that applies decides."""
    if too_few := _why_too_few(state, group):
        return {task.task_id: Required(task, too_few) for task in live}
    tasks = live + _awaited_in_rounds(state)
    if everybody := _why_all_are_needed(state):
        return {task.task_id: Required(task, everybody) for task in tasks}
    if _are_done(state, state.accepted_clients()):  # more versions would not help these
        unfinished = (task for task in tasks if task.kind == "describe" or not _are_done(state, task.clients))
        return {task.task_id: Required(task, Reason.CONVERGED) for task in unfinished}
    return {task.task_id: Required(task, reason) for task in tasks if (reason := _why_needed(state, task))}


def _why_too_few(state: RunState, group: str) -> Reason | None:
    """Why the updates so far cannot make a version."""
    progress = owners.progress(state, group)
    floor = owners.round_numbers(state, group).floor
    if progress.reaches(min(floor, progress.asked)):
        return None
    return Reason.FLOOR if progress.accepted < floor else Reason.TOO_FEW_OWNERS


def _why_all_are_needed(state: RunState) -> Reason | None:
    """Why nothing replaces anybody's update in this round."""
    if state.rules.policy.reuses_shares and not state.latest:
        return Reason.NEW_SUM
    if state.rules.begins_with_moments and state.is_first_round:
        return Reason.MOMENTS
    if state.rules.experiment.has_only_noise and state.version < max(1, state.rules.moment_rounds):
        return Reason.BUDGET
    if _would_expose_first_share(state):
        return Reason.FIRST_SHARE
    return Reason.HOLD if _is_down_to_reserve(state) else None


def _would_expose_first_share(state: RunState) -> bool:
    """Whether a new owner would enter the running sum with fewer than `floor` others."""
    accepted = state.accepted_clients()
    is_few = state.rules.policy.reuses_shares and len(accepted) <= state.spec.floor
    return is_few and any(state.updates_of(client) == 1 and client not in state.latest for client in accepted)


def _why_needed(state: RunState, task: OpenTask) -> Reason | None:
    """Why the answer to this task cannot wait for a later version."""
    if task.kind == "describe":
        return _why_joins_now(state)
    if state.lag(task) >= state.spec.max_staleness:
        return Reason.STALE
    if max(_lacking_updates(state, client) for client in task.clients) >= state.versions_left:
        return Reason.MIN_UPDATES
    if _is_dominant(state, task):
        return Reason.MOST_IMAGES
    is_queued = state.spec.task_s and not task.site and task.task_id not in state.held  # and so not slow
    return Reason.POOL if is_queued else None


def _why_joins_now(state: RunState) -> Reason | None:
    """Why a site that has missed the start cannot join a later round, in a run that cannot hold for it."""
    if state.rules.policy.replacement != "drop":
        return Reason.NEW_SITE
    return Reason.MIN_UPDATES if state.versions_left <= state.spec.min_updates + 1 else None


def must_hold(state: RunState, now: float) -> bool:
    """Whether the run can do nothing more until an expected site answers."""
    if not state.expected_sites():
        return False
    if not state.versions_left:
        return _is_down_to_reserve(state)
    is_idle = all(state.status(task.site).is_offline for task in state.tasks_that("train"))
    return (is_idle and _is_down_to_reserve(state)) or has_settled(state, now)


def _is_down_to_reserve(state: RunState) -> bool:
    """Whether the remaining versions are kept for an expected site: `min_updates` of them, but at most half of all."""
    if not state.expected_sites():
        return False
    reserve = range(1, min(state.spec.min_updates, state.spec.versions // 2) + 1)
    for mode in state.rules.modes:
        reserve = mode.reserve(state, reserve)
    return state.versions_left in reserve


def joining_sites(state: RunState) -> frozenset[str]:
    """Return the expected sites that have not joined yet."""
    return state.expected_sites().difference(state.joined_sites())


def joining_tasks(state: RunState) -> list[OpenTask]:
    """Return the invitations of the sites that are reading or encoding their images."""
    encoding = state.sites_that_are("encoding")
    return [task for task in state.tasks_that("describe") if task.site in encoding] if encoding else []


def groups_to_serve(state: RunState) -> list[str]:
    """Return the groups that may make the next version. The last versions are kept for those that need them."""
    groups = owners.groups_online(state)
    if len(groups) == 1:
        return groups
    needs = dict.fromkeys(groups, 0)
    unmerged = state.accepted_clients()
    for client in _live_clients(state):
        merged = state.ledger.participations(client) - (client in unmerged)
        group = state.group_of(client)
        needs[group] = max(needs[group], state.spec.min_updates - merged)
    if sum(needs.values()) < state.versions_left:
        return groups
    return [group for group in groups if needs[group]]


def has_settled(state: RunState, now: float) -> bool:
    """Whether all live clients are done, and the rounds wait for no new site."""
    if not (state.spec.tolerance and state.commit.counted) or _awaited_in_rounds(state):
        return False
    last = {update.client for update in state.commit.counted}
    return _are_done(state, last | _present_clients(state, now))


def all_have_counted(state: RunState, now: float) -> bool:
    """Whether all live clients have their `min_updates`, and no site is about to join."""
    if joining_tasks(state):
        return False
    return not any(_lacking_updates(state, client) for client in _present_clients(state, now))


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


def _live_tasks(state: RunState, demand: Demand, now: float) -> list[OpenTask]:
    """The training tasks of live clients. The pool has no claim, so it is live only while it works on something."""
    is_pool_working = None in state.working_sites(state.open.data.values(), now)
    offline = state.offline_sites()
    ledger = state.ledger
    is_irreplaceable = state.rules.policy.replacement == "nothing"

    def is_live(client: str) -> bool:
        if client in demand.excluded:
            return False
        if is_irreplaceable or client in demand.awaited:  # a failing client can only recover in a round that waits
            return not ledger.has_timed_out(client)
        return not ledger.is_failing(client)

    tasks = (task for task in state.tasks_that("train") if any(map(is_live, task.clients)))
    return [task for task in tasks if (task.site not in offline if task.site else is_pool_working)]


def _live_clients(state: RunState) -> set[str]:
    willing = (client for group in state.rounds for client in owners.willing_clients(state, group))
    offline = state.offline_sites()
    online = (client for client in willing if state.roster.sites[client] not in offline)
    return {client for client in online if not state.ledger.is_failing(client)}


def _present_clients(state: RunState, now: float) -> set[str]:
    """The live clients, without those that a simulation has sent away."""
    return _live_clients(state).difference(owners.absent_clients(state, now))


def _is_dominant(state: RunState, task: OpenTask) -> bool:
    """Whether the task is of a large site with most of the images. Rounds without it would use up the versions."""
    images = state.images_of(task)
    if state.spec.working_s(images) <= state.spec.slow_task_s and not state.spec.task_s:
        return False
    splits = [split for site in state.descriptions for split in site.clients.values()]
    return not any(split.uncounted for split in splits) and 2 * images > sum(split.images for split in splits)


def _lacking_updates(state: RunState, client: str) -> int:
    return max(0, state.spec.min_updates - state.updates_of(client))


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
