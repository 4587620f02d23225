"""When a run pauses for absent sites, and for how long. It does not wait for a site that it can do without.

In a pause, the tasks of these sites stay in their queues and do not expire, and the round is not retried. A site that
comes back answers them, or reports that their grants have expired and gets new ones. So a pause sends nothing, and the
round closes with the updates that it would have had anyway.
"""

from collections.abc import Collection, Iterable, Mapping
from math import inf

from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.site_status import busy_sites, disk_faults
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.messages import STARTING
from quorate.schemas.run_records import OpenTask

BUSY = "online, but has not begun its task"
"""All that the run knows of such a site. Its worker may be restarting, overloaded, or busy with another run."""

HUNG = "its worker hangs"

DELAY_S = 5.0
LONGEST_DELAY_S = 30.0
"""The delay before a site that is not ready is asked again, by which each further one is longer; and the longest."""


def may_pause(state: RunState, absent: Collection[str], now: float) -> bool:
    """Whether a run that needs these sites begins a pause, or adds them to it. Each stage and version has only one."""
    is_spent = state.pause is not None and now >= state.pause.until
    return not is_spent and not state.paused_for(now).issuperset(absent)


def absent_sites(state: RunState, now: float) -> set[str]:
    """Return the sites that work on nothing, although a task has waited for them until a deadline.

    An offline site that a mode awaits is absent at once.
    """
    tasks = [task for task in state.open.data.values() if task.kind not in STARTING]
    working = state.working_sites(tasks, now)
    awaited = owners.demand(state).awaited
    absent = set()
    for task in tasks:
        is_awaited = task.kind == "train" and not awaited.isdisjoint(task.clients)
        is_late = now >= _waits_since(state, task) + state.spec.deadline_s
        if task.site and task.site not in working and (is_late or (is_awaited and state.status(task.site).is_offline)):
            absent.add(task.site)
    return absent


def _waits_since(state: RunState, task: OpenTask) -> float:
    current = state.rounds.get(task.group) if task.kind == "train" else None
    return min(task.asked_at, current.opened_at) if current else task.asked_at


def needs_sites(state: RunState, absent: Collection[str]) -> bool:
    """Whether a round, or the last evaluation, stays below its floor without these sites."""
    if not state.has_last_version():
        return any(_round_needs(state, absent, group) for group in owners.groups_online(state))
    evaluating = {task.site for task in state.tasks_that("evaluate") if task.base == state.version}
    sites = state.roster.sites.values()
    present = [site for site in sites if site not in absent and not state.status(site).has_refused]
    return not evaluating.isdisjoint(absent) and len(present) < state.spec.floor


def _round_needs(state: RunState, absent: Collection[str], group: str) -> bool:
    """Whether the round lacks updates, and other clients are too few or have been asked for the last time."""
    floor = owners.round_numbers(state, group).floor
    if not state.is_training_at(absent, group) or owners.progress(state, group).reaches(floor):
        return False
    return state.rounds[group].retries >= state.spec.retries or is_too_few_without(state, absent, group)


def is_too_few_without(state: RunState, absent: Collection[str], group: str) -> bool:
    """Whether the round of a group cannot close without these sites, even if all others answer."""
    floor = owners.round_numbers(state, group).floor
    able = (client for client in owners.willing_clients(state, group) if not state.ledger.is_exhausted(client))
    present = {client for client in able if state.roster.sites[client] not in absent} | state.accepted_clients()
    is_too_few = len(present) < max(floor, owners.fewest_clients(state, group))
    return is_too_few or not owners.needed_clients(state, group) <= present


def limit_s(state: RunState, absent: Collection[str]) -> float:
    """Return how long a pause for these sites may last."""
    experiment = state.rules.experiment
    return min(experiment.start_s, experiment.pause_s) if _may_go_on_without(state, absent) else experiment.pause_s


def _may_go_on_without(state: RunState, absent: Collection[str]) -> bool:
    """Whether a mode awaits owners but has no members yet, and the other sites reach the floor."""
    demand = owners.demand(state)
    others = [client for client in owners.willing_clients(state) if state.roster.sites[client] not in absent]
    return bool(demand.awaited) and not demand.members and len(others) >= state.spec.floor


def needed_until(state: RunState, now: float) -> float | None:
    """Return when the run gives up absent sites that it cannot do without, after its pause and its retries; else None.

    One that is online may use the time of its tasks beyond that, unless it has said that it cannot do them.
    """
    offline = state.offline_sites()
    absent = offline | state.paused_for(now)
    if not absent or state.is_cut_short or not needs_sites(state, absent):
        return None
    current = state.rounds[owners.groups_online(state)[0]]
    deadline = current.opened_at + state.spec.deadline_s
    until = state.pause.until if state.pause else max(now, deadline) + limit_s(state, absent)
    online = [task for task in state.unanswered() if task.site in absent - offline]
    if online:
        is_stuck = all(state.notes(task).excuse for task in online)
        until += LONGEST_DELAY_S if is_stuck else inf  # it is asked once more
    if state.has_last_version() or (_may_go_on_without(state, absent) and not online and now < until):
        return until
    return max(until, deadline) + (state.spec.retries - current.retries) * state.spec.deadline_s


def pause_reason(state: RunState, sites: Iterable[str], news: Mapping[str, str], now: float = -inf) -> str:
    """Return why a run pauses, e.g. `waiting for south (no answer)`. news: what sites have just said."""
    return f"waiting for {', '.join(with_excuses(state, sites, news, now))}"


def known_absences(state: RunState) -> dict[str, str]:
    """Return why sites do not work, if the run knows more than that they are silent."""
    hung = {name: HUNG for name, site in state.sites.items() if name and site.signs.is_hung}
    disks = {name: fault.words for name, fault in disk_faults(state).items()}
    return disks | hung | dict.fromkeys(state.removed, "removed")


def with_excuses(state: RunState, sites: Iterable[str], news: Mapping[str, str], now: float) -> list[str]:
    """Return each site with what keeps it, e.g. `south (no answer)`."""
    excuses = dict.fromkeys(busy_sites(state, now), BUSY)
    for task in state.open.values():
        if task.site and (excuse := state.notes(task).excuse):
            excuses[task.site] = excuse.words
    excuses.update(news)
    excuses.update(known_absences(state))
    return [f"{site} ({excuses.get(site) or 'no answer'})" for site in sorted(sites)]
