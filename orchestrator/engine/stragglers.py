"""Says which owners a round needs and why, and whether the model has settled for all live ones (docs/rounds.md).

A client is live unless its site is offline or its tasks keep failing. It is done when it has counted
`rounds.min_updates` times, and the version with its last update has changed the model by less than `rounds.tolerance`.

A run that goes on at once *expects* a site that is still encoding, and a dead one for a while. The others train
until the model has settled, or until only the versions are left that the absent site would need. The run is then *on
hold*: it scores and delivers its current version as if that were the last. When the site answers or its time is over,
the run goes on, starts anew (`early_start`), or ends for good.
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass
from math import inf
from statistics import median_low

from quorate.old_paths import keep_released_names
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.experiment.straggler_policy import Reason
from quorate.schemas.messages import STILL_ENCODING
from quorate.schemas.rounds import contraction
from quorate.schemas.run_records import OpenTask

MAX_ENCODING_ATTEMPTS = 200
"""How often a site may ask for more time to encode its images. With the default deadline that is about a day."""


@dataclass(frozen=True)
class Required:
    """The owners of a task, or a site that is joining, for which a round stays open."""

    task: OpenTask
    reason: Reason


def required_owners(state: RunState, group: str, now: float) -> list[Required]:
    """The live owners for which the round of a group stays open, even after its grace period and its deadline.

    If the policy makes every round wait, they get its reason, so that a run says what `quorate check` has said.
    """
    if not state.spec.waits_for_slow_sites:
        return []
    live = [task for task in _live_tasks(state, now) if task.group == group]
    live = [task for task in live if not all(map(state.has_missed_start, task.clients))]
    if too_few := _why_too_few(state, group):
        found = [(task, too_few) for task in live]
    else:
        found = _with_reasons(state, live + _awaited_in_rounds(state))
    always = state.policy.why_rounds_wait(len(state.willing_clients()))
    return [Required(task, always if always and task.kind == "train" else reason) for task, reason in found]


def _with_reasons(state: RunState, tasks: list[OpenTask]) -> list[tuple[OpenTask, Reason]]:
    """Those of the tasks that a round needs although it has its floor. The first rule that applies decides."""
    if everybody := _why_all_are_needed(state):
        return [(task, everybody) for task in tasks]
    if _are_done(state, state.accepted_clients()):  # more versions would not help these
        unfinished = (task for task in tasks if task.kind == "describe" or not _are_done(state, task.clients))
        return [(task, Reason.CONVERGED) for task in unfinished]
    return [(task, reason) for task in tasks if (reason := _why_needed(state, task))]


def _why_too_few(state: RunState, group: str) -> Reason | None:
    """Why the updates so far cannot make a version."""
    progress, floor = state.progress(group), state.round_numbers(group).floor
    if progress.reaches(min(floor, progress.asked)):
        return None
    if state.joint_start:
        return Reason.JOINT_START
    return Reason.FLOOR if progress.accepted < floor else Reason.TOO_FEW_OWNERS


def _why_all_are_needed(state: RunState) -> Reason | None:
    """Why nothing replaces anybody's update in this round."""
    if state.joint_start:
        return Reason.JOINT_START
    if state.policy.reuses_shares and not state.latest:
        return Reason.NEW_SUM
    if state.begins_with_moments and state.is_first_round:
        return Reason.MOMENTS
    if _would_expose_first_share(state):
        return Reason.FIRST_SHARE
    return Reason.HOLD if needs_other_versions(state) else None


def _would_expose_first_share(state: RunState) -> bool:
    """Whether a new owner would enter the running sum with fewer than `floor` others."""
    accepted = state.accepted_clients()
    is_few = state.policy.reuses_shares and len(accepted) <= state.spec.floor
    return is_few and any(state.updates_of(client) == 1 and client not in state.latest for client in accepted)


def _why_needed(state: RunState, task: OpenTask) -> Reason | None:
    """Why the answer to this task cannot wait for a later version."""
    if task.kind == "describe":
        return _why_joins_now(state)
    if state.lag(task) >= state.spec.max_staleness:
        return Reason.STALE
    if max(_lacking(state, client) for client in task.clients) >= _versions_left(state):
        return Reason.MIN_UPDATES
    if _is_dominant(state, task):
        return Reason.MOST_IMAGES
    is_queued = state.spec.task_s and not task.site and task.task_id not in state.held  # and so not slow
    return Reason.POOL if is_queued else None


def _why_joins_now(state: RunState) -> Reason | None:
    """Why a site that has missed the start cannot join a later round, in a run that cannot hold for it."""
    if state.policy.replacement != "drop":
        return Reason.NEW_SITE
    return Reason.MIN_UPDATES if _versions_left(state) <= state.spec.min_updates + 1 else None


def needs_sites(state: RunState, absent: Collection[str]) -> bool:
    """Whether a round, or the last evaluation, stays below its floor without these sites. The run then pauses."""
    if not state.has_last_version():
        return any(_round_needs(state, absent, group) for group in state.groups_online())
    evaluating = {t.site for t in state.open.values() if t.kind == "evaluate" and t.base == state.version}
    present = [site for site in state.roster.sites.values() if site not in absent and site not in state.refused]
    return not evaluating.isdisjoint(absent) and len(present) < state.spec.floor


def _round_needs(state: RunState, absent: Collection[str], group: str) -> bool:
    """Whether the round lacks updates, and other clients are too few or have been asked for the last time."""
    floor = state.round_numbers(group).floor
    if not state.is_training_at(absent, group) or state.progress(group).reaches(floor):
        return False
    able = (client for client in state.willing_clients(group) if not state.ledger.is_exhausted(client))
    present = {client for client in able if state.roster.sites[client] not in absent} | state.accepted_clients()
    return len(present) < max(floor, state.fewest_clients(group)) or state.rounds[group].retries >= state.spec.retries


def must_hold(state: RunState, away: Collection[str]) -> bool:
    """Whether the run can do nothing more until an expected site answers."""
    if not state.expected or must_start_anew(state):
        return False
    if not _versions_left(state):
        return bool(state.pending_restart and joining_sites(state))
    is_idle = all(task.site in state.offline for task in state.training_tasks())
    return (is_idle and needs_other_versions(state)) or has_settled(state, away)


def must_start_anew(state: RunState) -> bool:
    """Whether no more sites will join a run that trains its early model, and it can make a better one."""
    restart = state.pending_restart
    if restart is None or joining_sites(state):
        return False
    return any(found.site in restart.sites for found in state.commit.descriptions)


def joining_sites(state: RunState) -> frozenset[str]:
    """The expected sites that have not joined yet."""
    return state.expected.difference(found.site for found in state.commit.descriptions)


def needs_other_versions(state: RunState) -> bool:
    """Whether the remaining versions are kept for an expected site: `min_updates` of them, but at most half of all.

    A restart brings its own versions, and a run with the same members in every sum makes none without a site.
    """
    reserve = min(state.spec.min_updates, state.spec.versions // 2)
    restarts = state.pending_restart and joining_sites(state)
    return bool(state.expected) and not (restarts or state.joint_start) and _versions_left(state) <= reserve


def groups_to_serve(state: RunState) -> list[str]:
    """The groups that may make the next version. The last versions are kept for those whose clients need them."""
    groups = state.groups_online()
    if not state.spec.waits_for_slow_sites or len(groups) == 1:
        return groups
    needs, unmerged = dict.fromkeys(groups, 0), state.accepted_clients()
    for client in _live_clients(state, ()):
        merged = state.ledger.participations(client) - (client in unmerged)
        group = state.group_of(client)
        needs[group] = max(needs[group], state.spec.min_updates - merged)
    if sum(needs.values()) < _versions_left(state):
        return groups
    return [group for group in groups if needs[group]]


def has_settled(state: RunState, away: Collection[str]) -> bool:
    """Whether all live clients are done, and the rounds wait for no new site. away: absent simulated clients."""
    last = {accepted.client for accepted in state.commit.counted}
    if not (state.spec.tolerance and last) or _awaited_in_rounds(state):
        return False
    return _are_done(state, last | _live_clients(state, away))


def all_have_counted(state: RunState, away: Collection[str]) -> bool:
    """Whether all live clients have their `min_updates`, and no site is about to join."""
    return not joining_tasks(state) and not any(_lacking(state, client) for client in _live_clients(state, away))


def slow_sites(state: RunState) -> set[str]:
    """Sites that still owe an update, or whose last one took a grace period longer than the median."""
    counted = state.commit.counted
    usual_s = median_low([accepted.seconds for accepted in counted] or [0.0])
    slow = [accepted.client for accepted in counted if accepted.seconds > usual_s + state.spec.grace_after(usual_s)]
    sites = (state.roster.sites[client] for client in (*slow, *state.training_clients()))
    return {site for site in sites if site}


def may_keep_encoding(state: RunState, task: OpenTask, reason: str) -> bool:
    """Whether a site that cannot do a task for this reason gets more time."""
    is_encoding = reason.startswith(STILL_ENCODING) and task.attempt < MAX_ENCODING_ATTEMPTS
    return state.spec.waits_for_slow_sites and is_encoding


def joining_tasks(state: RunState) -> list[OpenTask]:
    """The invitations of the sites that are reading or encoding their images."""
    encoding = state.sites_that_are("encoding")
    return [task for task in state.open.values() if task.site in encoding and task.kind == "describe"]


def _awaited_in_rounds(state: RunState) -> list[OpenTask]:
    """The joining tasks, if the run cannot hold for them."""
    return [] if state.policy.goes_on_at_once else joining_tasks(state)


def _live_tasks(state: RunState, now: float) -> list[OpenTask]:
    """The training tasks of live clients. The pool has no claim, so it is live only while it works on something."""
    is_pool_working = None in state.working_sites(state.open.values(), now)
    # If no late update counts, a failing client can only recover in a round that waits for it.
    is_needed = state.policy.replacement == "nothing" or state.joint_start
    is_left_behind = state.ledger.has_timed_out if is_needed else state.ledger.is_failing
    tasks = (task for task in state.training_tasks() if not all(map(is_left_behind, task.clients)))
    return [task for task in tasks if (task.site not in state.offline if task.site else is_pool_working)]


def _live_clients(state: RunState, away: Collection[str]) -> set[str]:
    willing = (client for group in state.rounds for client in state.willing_clients(group))
    online = {client for client in willing if state.roster.sites[client] not in state.offline}
    return {client for client in online if client not in away and not state.ledger.is_failing(client)}


def _is_dominant(state: RunState, task: OpenTask) -> bool:
    """Whether the task is of a large site with most of the images. Rounds without it would use up the versions."""
    images = state.images_of(task)
    if state.spec.working_s(images) <= state.spec.slow_task_s and not state.spec.task_s:
        return False
    return 2 * images > sum(split.images for d in state.commit.descriptions for split in d.clients.values())


def _lacking(state: RunState, client: str) -> int:
    """How many more updates a client needs."""
    return max(0, state.spec.min_updates - state.updates_of(client))


def _versions_left(state: RunState) -> int:
    return state.last_version - state.version


def _are_done(state: RunState, clients: Iterable[str]) -> bool:
    """Beside a slow owner, one more round is expensive. So what counts is the change that it is expected to bring.

    A larger tolerance would not do: a set that needs ten rounds may have the same last change as one that needs two.
    """
    tolerance, is_slow = state.spec.tolerance or 0.0, _has_slow_owner(state)
    share = contraction(state.first_changes) if is_slow else 1.0
    if state.first_changes and not is_slow and state.version <= state.first_version + 2:
        tolerance = 0.0  # after a good start, the first two changes are small even if the solver is far from done
    return all(not _lacking(state, c) and share * state.changes.get(c, inf) < tolerance for c in clients)


def _has_slow_owner(state: RunState) -> bool:
    """Whether the last version has a late update, or lacks that of a site that is online."""
    is_late = (accepted.base < state.version - 1 for accepted in state.commit.counted)
    return any(is_late) or any(state.lag(task) for task in state.training_tasks() if task.site not in state.offline)


keep_released_names(__name__)
