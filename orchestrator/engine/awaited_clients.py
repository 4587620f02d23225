"""Says which clients a run waits for, and how long at most. The display shows it; the journal does not keep it."""

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from math import inf

from quorate.orchestrator.engine import stragglers
from quorate.orchestrator.engine.round_rule import deadline_at
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.task_state import TaskState
from quorate.schemas.activity import Activity
from quorate.schemas.events import Trouble, way_out
from quorate.schemas.run_records import Event, OpenTask

NAMED = 8
"""Most clients that are named."""

WORKING_S = 5.0
"""A site that has had a task for so long is working. One that waits for its owner says so at once."""

BUSY = "online, probably busy with another run"
"""Why a site has not begun its task. It does not tell for whom it works."""


def at_start(
    tasks: Iterable[OpenTask],
    now: float,
    until: float,
    excuses: Mapping[str, str] | None = None,
    activity_of: Callable[[OpenTask], Activity | None] = lambda _: None,
    *,
    busy: Collection[str] = (),
) -> Event | None:
    """The sites that have not described themselves yet, or the worker that makes version 0; None if there are none.

    excuses: why tasks were postponed. busy: as in `TaskState`.
    """
    who, sites = [], []
    for task in tasks:
        activity = activity_of(task)
        if task.kind == "encode" and not (activity and activity.work == "reading features"):
            continue  # more of these may follow, so the end is not known
        name = f"site {task.site}" if task.site else "the pool"
        why = (excuses or {}).get(task.task_id, BUSY if task.site in busy else "no worker has taken the task yet")
        who.append(f"{name} ({why})" if task.started_at is None else _doing(name, activity))
        sites.append(task.site)
    return _waiting(who, sites, now, 0, until)


def in_round(state: RunState, now: float, offline_at: Callable[[str | None], float] = lambda _: inf) -> Event | None:
    """The sites of a pause, the clients that train for the open round, or who evaluates; None if there are none.

    offline_at: when a silent site will be given up.
    """

    def end_of(tasks: Iterable[OpenTask]) -> float:
        return max((min(stragglers.given_up_at(state, task), offline_at(task.site)) for task in tasks), default=now)

    if paused := in_pause(state, now):
        return paused
    groups = () if state.has_last_version() else state.rounds
    if required := [found for group in groups for found in stragglers.required_owners(state, group, now)]:
        slow = [found.task for found in required]
        reasons = sorted({state.policy.explain(found.reason) for found in required})
        return _waiting(_names(state, slow), _sites(slow), now, state.version, end_of(slow), reasons=reasons)
    asked = [task for task in state.open.values() if task.kind == "train" and not state.lag(task)]
    if asked and groups:
        deadline = max(deadline_at(state.round_numbers(g), state.progress(g)) for g in {task.group for task in asked})
        until = deadline if deadline < inf else end_of(asked)
        return _waiting(_names(state, asked), _sites(asked), now, state.version, until)
    tasks = [task for task in state.open.values() if task.kind in ("evaluate", "merge")]
    who = [f"{'the evaluation' if t.kind == 'evaluate' else 'the merge'} by {t.site or 'the pool'}" for t in tasks]
    who = list(map(_doing, who, (state.activity_of(task) or _busy(state, task.site) for task in tasks)))
    return _waiting(who, _sites(tasks), now, state.version, end_of(tasks))


def _sites(tasks: Iterable[OpenTask]) -> list[str | None]:
    return [task.site for task in tasks]


def _names(state: RunState, tasks: Iterable[OpenTask]) -> list[str]:
    """The clients of the tasks, or the sites that have none yet. A site may still be busy with an earlier task."""
    busy = {t.site: activity for t in state.open.values() if t.site and (activity := state.activity_of(t))}
    names = set[str]()
    for task in tasks:
        site = task.site or ""
        doing = state.activity_of(task) or busy.get(site) or _busy(state, site)
        if task.clients or doing:
            names.update(_doing(name, doing) for name in task.clients or [site])
        else:
            names.update(_with_reasons(state, [site], {}))
    return sorted(names)


def _busy(tasks: TaskState, site: str | None) -> str | None:
    return BUSY if site in tasks.busy else None


def _doing(name: str, activity: Activity | str | None) -> str:
    return f"{name} ({activity})" if activity else name


def in_pause(tasks: TaskState, now: float) -> Event | None:
    """The sites for which the run pauses and that are not back yet; None if there are none."""
    idle = {task.site for task in tasks.open.values() if task.started_at is None or task.task_id in tasks.excuses}
    sites = [site for site in tasks.awaited_sites(now) if site in idle]
    who = _with_reasons(tasks, sites, {})
    return _waiting(who, sites, now, tasks.version, tasks.pause.until, paused=True) if tasks.pause else None


def with_troubles(waiting: Event | None, tasks: TaskState, run: str = "NAME") -> Event | None:
    """The event with all sites that cannot work until a person acts, whether the run waits for them or not."""
    if waiting is None:
        return None
    started = ((task.site, task.started_at) for task in tasks.open.values())
    working = {site for site, at in started if at is not None and waiting.at - at >= WORKING_S}
    found = {site: trouble for site, trouble in tasks.troubles.items() if site not in working}
    needed = tasks.offline & tasks.awaited_sites(waiting.at)
    found |= {site: Trouble(kind="absence", reason=way_out(run, tasks.version)) for site in needed}
    found |= {site: Trouble(kind="refusal", reason=reason) for site, reason in tasks.refused.items()}
    troubles = {site: trouble.model_dump() for site, trouble in found.items()}
    return waiting.model_copy(update={"facts": waiting.facts | {"troubles": troubles}})


def pause_reason(tasks: TaskState, sites: Iterable[str], news: Mapping[str, str]) -> str:
    """Why a run pauses, e.g. `waiting for south (no answer)`. news: what sites have just said."""
    return f"waiting for {', '.join(_with_reasons(tasks, sites, news))}"


def _with_reasons(tasks: TaskState, sites: Iterable[str], news: Mapping[str, str]) -> list[str]:
    said = {tasks.open[name].site: reason for name, reason in tasks.excuses.items() if name in tasks.open}
    return [
        f"{site} ({news.get(site) or said.get(site) or _busy(tasks, site) or 'no answer'})" for site in sorted(sites)
    ]


def _waiting(
    who: Sequence[str], sites: Iterable[str | None], now: float, version: int, until: float, **more: object
) -> Event | None:
    if not who:
        return None
    facts = {"who": who[:NAMED], "more": max(0, len(who) - NAMED), "left_s": max(0.0, until - now), **more}
    facts["sites"] = sorted(set(filter(None, sites)))
    return Event(event="waiting", at=now, wall=time.time(), version=version, facts=facts)
