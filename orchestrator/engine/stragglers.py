"""Says which slow clients a round waits for, and whether the model has settled for all live ones (docs/rounds.md).

A client is live unless its site is offline or its tasks keep failing. It is done when it has counted
`rounds.min_updates` times, and the version with its last update has changed the model by less than `rounds.tolerance`.
"""

from collections.abc import Collection
from math import inf
from statistics import median_low

from quorate.orchestrator.engine.absent_sites import needs_other_versions
from quorate.orchestrator.engine.run_state import RunState
from quorate.schemas.experiment import START_S
from quorate.schemas.messages import STILL_ENCODING
from quorate.schemas.rounds import LONGEST_TASK_S
from quorate.schemas.run_records import OpenTask

MAX_ENCODING_ATTEMPTS = 200
"""How often a site may ask for more time to encode its images. With the default deadline that is about a day."""


def awaited_tasks(state: RunState, group: str, now: float) -> list[OpenTask]:
    """The tasks for which the round of a group stays open, even after its grace period and its deadline.

    A live client is awaited if its update cannot wait: one more version would make it too stale, or the client needs
    all remaining versions for its `min_updates`. It is also awaited if a version without it would gain nothing: the
    round is below its floor, the others are done, or its site is large and has most of the images. The first
    round of a running sum waits too, because a slow client has no share yet that could stand in for it. So do
    a round of moments, and the last round before a hold (`absent_sites`). With `task_s`, a round waits for the pool,
    whose owners are not slow but stand in a queue.
    """
    if not state.spec.waits_for_slow_sites:
        return []
    live = [task for task in _live_tasks(state, now) if task.group == group]
    progress, joining = state.progress(group), joining_tasks(state, now)
    if not progress.reaches(min(state.round_numbers(group).floor, progress.asked)):
        return live
    begins_sum = state.is_masked and state.spec.keep_latest and not state.latest
    if begins_sum or (state.begins_with_moments and not state.version) or needs_other_versions(state):
        return live + joining
    if all(_is_done(state, client) for client in state.accepted_clients()):  # more versions would not help these
        return joining + [task for task in live if not all(_is_done(state, client) for client in task.clients)]
    versions_left = state.spec.versions - state.version
    nearly_stale = [task for task in live if state.lag(task) >= state.spec.max_staleness]
    last_chance = [task for task in live if max(_lacking(state, client) for client in task.clients) >= versions_left]
    counts_late = state.spec.max_staleness and not state.spec.keep_latest  # a new site has no model to stand in
    may_join_later = counts_late and state.spec.min_updates + 1 < versions_left
    dominant = [task for task in live if _is_dominant(state, task)]
    pooled = [task for task in live if state.spec.task_s and not task.site and task.task_id not in state.held]
    return nearly_stale + last_chance + dominant + pooled + ([] if may_join_later else joining)


def awaited_until(state: RunState, group: str, now: float) -> float | None:
    """When the first of the awaited tasks is given up; None if there are none."""
    return min((given_up_at(state, task) for task in awaited_tasks(state, group, now)), default=None)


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
    if sum(needs.values()) < state.spec.versions - state.version:
        return groups
    return [group for group in groups if needs[group]]


def has_settled(state: RunState, away: Collection[str], now: float) -> bool:
    """Whether all live clients are done, and no site is about to join. away: simulated clients that are absent."""
    last = {accepted.client for accepted in state.commit.counted}
    if not last or joining_tasks(state, now):
        return False
    return all(_is_done(state, client) for client in last | _live_clients(state, away))


def all_have_counted(state: RunState, away: Collection[str], now: float) -> bool:
    """Whether all live clients have their `min_updates`, and no site is about to join."""
    return not joining_tasks(state, now) and not any(_lacking(state, client) for client in _live_clients(state, away))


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


def joining_tasks(state: RunState, now: float) -> list[OpenTask]:
    """The tasks of live sites that have missed the start, and are reading or encoding their images."""
    if not state.spec.waits_for_slow_sites or state.joint_start:
        return []
    tasks = (task for task in state.open.values() if task.kind == "describe" and task.site not in state.offline)
    return [task for task in tasks if now < given_up_at(state, task)]


def given_up_at(state: RunState, task: OpenTask) -> float:
    """Until when the run waits for a task. It does not wait for a late site that fails or awaits an approval."""
    if task.kind != "describe":
        return state.expires_at(task)
    excuse = state.excuses.get(task.task_id)
    if excuse and not may_keep_encoding(state, task, excuse):
        return -inf
    began = task.started_at or task.asked_at
    since = min(max(began, state.advanced_at(task)), began + LONGEST_TASK_S)
    return since + max(state.spec.unattended_s, START_S)


def _live_tasks(state: RunState, now: float) -> list[OpenTask]:
    """The training tasks of live clients. The pool has no claim, so it is live only while it works on something."""
    is_pool_working = None in state.working_sites(state.open.values(), now)
    # If no late update counts, a failing client can only recover in a round that waits for it.
    is_left_behind = state.ledger.is_failing if state.spec.max_staleness else state.ledger.has_timed_out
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
    return max(0, state.spec.min_updates - state.ledger.participations(client))


def _is_done(state: RunState, client: str) -> bool:
    return not _lacking(state, client) and state.changes.get(client, inf) < (state.spec.tolerance or 0.0)
