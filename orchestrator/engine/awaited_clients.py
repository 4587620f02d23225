"""Says which clients a run waits for, how long at most, and what the sites do.

The displays show it; the journal does not keep it.
"""

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from itertools import starmap
from math import inf

from quorate.infra.clock import Clock
from quorate.infra.terminal.formatting import duration
from quorate.orchestrator.engine import stragglers
from quorate.orchestrator.engine.round_rule import deadline_at
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.site_monitor import BUSY_S, GONE_S
from quorate.orchestrator.engine.task_state import TaskState
from quorate.orchestrator.experiment.straggler_policy import Reason
from quorate.orchestrator.privacy.key_holder_client import waits_announced_to
from quorate.schemas.activity import Activity
from quorate.schemas.decisions import ON_HOLD
from quorate.schemas.events import KEY_HOLDER, Trouble, held_versions, way_out
from quorate.schemas.messages import STILL_ENCODING
from quorate.schemas.run_records import Event, OpenTask

NAMED = 8
"""Most clients that are named."""

WORKING_S = 5.0
"""A site that has had a task for so long is working. One that waits for its owner says so at once."""

BUSY = "online, probably busy with another run"
"""Why a site has not begun its task. It does not tell for whom it works."""

USUAL_WORK = {
    "describe": "reading its data", "init": "making version 0", "encode": "encoding images", "train": "training",
    "evaluate": "scoring", "merge": "merging",
}  # fmt: skip
"""By the kind of a task that has begun, what its worker does if it does not say."""


def at_start(
    tasks: Iterable[OpenTask],
    now: float,
    until: float,
    excuses: Mapping[str, str] | None = None,
    activity_of: Callable[[OpenTask], Activity | None] = lambda _: None,
    *,
    busy: Collection[str] = (),
    off: Collection[str] = (),
) -> Event | None:
    """The sites that describe themselves or encode, or the worker that makes version 0; None if there are none.

    excuses: why tasks were postponed. busy: see `busy_sites`. off: those that are silent or gone.
    """
    by_site: dict[str | None, list[OpenTask]] = {}
    for task in tasks:
        by_site.setdefault(task.site, []).append(task)
    who, is_encoding = [], False
    for site, own in by_site.items():
        task = max(own, key=lambda task: (activity_of(task) is not None, task.started_at is not None))
        is_encoding |= task.kind == "encode" and site not in off
        if site in off:
            doing = "offline"
        elif task.started_at is None:
            idle = "no worker has taken the task yet"
            if task.kind == "encode":  # the loop learns only with the next heartbeat that a site has begun
                idle = "images still to encode" if site else "no worker is encoding"
            doing = (excuses or {}).get(task.task_id, BUSY if site in busy else idle)
        else:
            doing = _in_words(activity_of(task)) or USUAL_WORK[task.kind]
        who.append(_doing(f"site {site}" if site else "the pool", doing))
    until = inf if is_encoding else until  # more tasks that encode may follow
    return _waiting(who, by_site, now, 0, until) if who else None


def in_round(
    state: RunState, now: float, *, needed_until: float | None = None, delivered: int | None = None
) -> Event | None:
    """For whom the run waits, and what each site does; None if there is nothing to say.

    needed_until: when it gives up absent sites that it needs. delivered: the latest version that was delivered.
    """
    if paused := in_pause(state, now, needed_until or inf):
        if state.joint_start and not state.has_last_version():
            paused.facts["reasons"] = [state.policy.explain(Reason.JOINT_START)]
        return _with_work(paused, state)
    if state.stopped == ON_HOLD and state.expected and delivered == state.version:
        return _with_work(_on_hold(state, now), state)
    waiting = _with_work(_for_updates(state, now, needed_until) or _for_results(state, now, needed_until), state)
    return waiting if waiting.facts["who"] or waiting.facts["doing"] else None


def for_nobody(now: float, version: int) -> Event:
    """The event that replaces the one before it when the run no longer waits."""
    return _waiting((), (), now, version, now)


def _on_hold(state: RunState, now: float) -> Event:
    """The expected sites. One that encodes has no limit, because each advance renews its time."""
    statuses = {site: state.statuses[site] for site in sorted(state.expected)}
    work = _why_idle(state, now) | _work_by_site(state)
    until = max(status.until if status.name == "silent" else inf for status in statuses.values())
    who = [_doing(site, work.get(site, "not ready yet")) for site in statuses]
    return _waiting(who, statuses, now, state.version, until, on_hold=True)


def _for_updates(state: RunState, now: float, needed_until: float | None) -> Event | None:
    """The clients that keep a round open. Below the floor, retries and a pause may follow, so there is no limit."""
    if state.has_last_version():
        return None
    required = [found for group in state.rounds for found in stragglers.required_owners(state, group, now)]
    online = [task for task in state.training_tasks() if needed_until or task.site not in state.offline]
    if not (tasks := [found.task for found in required] or online or state.training_tasks()):
        return None
    rounds = [(state.round_numbers(group), state.progress(group)) for group in {t.group for t in tasks if t.clients}]
    if not all(progress.reaches(spec.floor) for spec, progress in rounds):
        until = max(needed_until or inf, _given_up_at(state, tasks) if required else now)
    else:
        until = _given_up_at(state, tasks) if required else max(starmap(deadline_at, rounds))
    reasons = sorted({state.policy.explain(found.reason) for found in required})
    sites = [task.site for task in tasks]
    return _waiting(_names(state, tasks, now), sites, now, state.version, until, reasons=reasons)


def _given_up_at(state: RunState, tasks: Iterable[OpenTask]) -> float:
    """When the last task is given up. A site that encodes has no limit, because each advance renews its time."""
    limits = [-inf]
    for task in tasks:
        if task.site in state.offline:
            limits.append(state.statuses[task.site].until)
        elif state.excuses.get(task.task_id, "").startswith(STILL_ENCODING):
            return inf
        else:
            limits.append(state.expires_at(task))
    return max(limits)


def _for_results(state: RunState, now: float, needed_until: float | None) -> Event:
    """Who evaluates or merges. The run may pause for the last scores too."""
    tasks = [task for task in state.open.values() if task.kind in ("evaluate", "merge")]
    until = _given_up_at(state, tasks)
    sites = {task.site for task in tasks if task.site}
    if stragglers.needs_sites(state, sites):
        until = max(until, needed_until or inf)
    who, idle = {}, _why_idle(state, now)  # a site may owe the scores of several versions
    for task in sorted(tasks, key=lambda task: state.activity_of(task) is not None):
        name = f"{'the evaluation' if task.kind == 'evaluate' else 'the merge'} by {task.site or 'the pool'}"
        who[name] = _doing(name, _in_words(state.activity_of(task)) or idle.get(task.site or ""))
    return _waiting(sorted(who.values()), sites, now, state.version, until)


def _names(state: RunState, tasks: Iterable[OpenTask], now: float) -> list[str]:
    """The clients of the tasks, or the sites that have none yet. A site may still be busy with an earlier task."""
    work, names = _why_idle(state, now) | _work_by_site(state), set[str]()
    for task in tasks:
        site = task.site or ""
        doing = _in_words(state.activity_of(task)) or work.get(site) or state.excuses.get(task.task_id)
        names.update(_doing(name, doing) for name in task.clients or [site])
    return sorted(names)


def busy_sites(tasks: TaskState, now: float) -> set[str]:
    """The sites that are online, but let a task of this run wait and work on no other one of it."""
    working = {task.site for task in (*tasks.open.values(), *tasks.expired.values()) if task.started_at is not None}
    waiting = {task.site for task in tasks.open.values() if task.sent and now >= task.asked_at + BUSY_S}
    claimed = {site for site in waiting - working if site and tasks.signs[site].is_claimed}
    return {site for site in claimed if now < tasks.signs[site].silent_since + GONE_S}  # a claim outlasts its worker


def _why_idle(tasks: TaskState, now: float) -> dict[str, str]:
    return dict.fromkeys(busy_sites(tasks, now), BUSY) | dict.fromkeys(tasks.offline, "offline")


def _doing(name: str, work: str | None) -> str:
    return f"{name} ({work})" if work else name


def _in_words(activity: Activity | None) -> str:
    if activity is None:
        return ""
    return f"{activity}, about {duration(activity.left_s)} left" if activity.left_s else str(activity)


def _work_by_site(tasks: TaskState) -> dict[str, str]:
    """What the sites that are online do.

    A site that joins may be between two tasks, or between two attempts if it has asked for more time to encode.
    """
    unanswered = [(task.site, task) for task in tasks.unanswered() if task.site and task.site not in tasks.offline]
    excuses = {site: tasks.excuses[task.task_id] for site, task in unanswered if task.task_id in tasks.excuses}
    joining = {site for site, task in unanswered if task.kind == "describe" and (task.sent or task.attempt == 1)}
    work = dict.fromkeys(joining - excuses.keys(), "encoding or about to encode")
    work |= {site: USUAL_WORK[task.kind] for site, task in unanswered if task.started_at is not None}
    work |= {site: "encoding images" for site, excuse in excuses.items() if excuse.startswith(STILL_ENCODING)}
    return work | {site: said for site, task in unanswered if (said := _in_words(tasks.activity_of(task)))}


def _with_work(waiting: Event, tasks: TaskState, *, only_joining: bool = False) -> Event:
    joining = sorted(tasks.sites_asked_to("describe"))
    doing = {site: work for site, work in _work_by_site(tasks).items() if site in joining or not only_joining}
    return waiting.model_copy(update={"facts": waiting.facts | {"doing": doing, "joining": joining}})


def showing_key_holder(state: RunState, clock: Clock, run: str) -> AbstractContextManager[None]:
    """In this block, announce when the loop waits for the key holder, and when that is over."""

    def announce(is_waiting: bool) -> None:
        who = [KEY_HOLDER] if is_waiting else []
        models = held_versions(state.journal.events, filter(None, state.roster.sites.values()))
        waiting = _waiting(who, (), clock.now(), state.version, inf, blocked=is_waiting, models=models)
        state.journal.announce(with_troubles(_with_work(waiting, state, only_joining=True), state, run))

    return waits_announced_to(announce)


def for_key_holder(run: str, now: float, version: int, left_s: float) -> Event:
    """The wait for a key holder that does not answer."""
    command = f"`quorate cancel {run}` ends the run"
    troubles = {KEY_HOLDER: Trouble(kind="absence", reason=command).model_dump()}
    who = [_doing(KEY_HOLDER, "no answer")]
    return _waiting(who, (), now, version, now + left_s, blocked=True, troubles=troubles, way_out=command)


def in_pause(tasks: TaskState, now: float, until: float | None = None) -> Event | None:
    """The sites for which the run pauses and that are not back yet; None if there are none."""
    idle = {task.site for task in tasks.open.values() if task.started_at is None or task.task_id in tasks.excuses}
    sites = [site for site in tasks.awaited_sites(now) if site in idle]
    who = _with_reasons(tasks, sites, {}, now)
    if tasks.pause and who:
        return _waiting(who, sites, now, tasks.version, until or tasks.pause.until, paused=True)
    return None


def with_troubles(waiting: Event | None, tasks: TaskState, run: str = "NAME") -> Event | None:
    """The event with all sites that cannot work until a person acts, and how to end a wait for them.

    A wait without a limit names that command too, once it has outlasted a deadline.
    """
    if waiting is None:
        return None
    started = ((task.site, task.started_at) for task in tasks.open.values())
    working = {site for site, at in started if at is not None and waiting.at - at >= WORKING_S}
    found = {site: trouble for site, trouble in tasks.troubles.items() if site not in working}
    facts, command = waiting.facts, way_out(run, tasks.version, tasks.first_version)
    awaited, since = set(facts.get("sites", ())), max(current.since for current in tasks.rounds.values())
    is_endless = awaited and not facts.get("has_limit", True) and waiting.at >= since + tasks.spec.deadline_s
    needed = tasks.sites_that_are("silent", "gone") & awaited | tasks.offline & tasks.awaited_sites(waiting.at)
    found |= {site: Trouble(kind="absence", reason=command) for site in needed}
    if facts.get("paused") or facts.get("on_hold") or is_endless or awaited & {*found, *tasks.offline}:
        facts = facts | {"way_out": command}
    found |= {site: Trouble(kind="refusal", reason=reason) for site, reason in tasks.refused.items()}
    troubles = {site: trouble.model_dump() for site, trouble in found.items()}
    return waiting.model_copy(update={"facts": facts | {"troubles": troubles}})


def pause_reason(tasks: TaskState, sites: Iterable[str], news: Mapping[str, str], now: float = -inf) -> str:
    """Why a run pauses, e.g. `waiting for south (no answer)`. news: what sites have just said."""
    return f"waiting for {', '.join(_with_reasons(tasks, sites, news, now))}"


def _with_reasons(tasks: TaskState, sites: Iterable[str], news: Mapping[str, str], now: float) -> list[str]:
    said = {tasks.open[name].site or "": reason for name, reason in tasks.excuses.items() if name in tasks.open}
    reasons = {**dict.fromkeys(busy_sites(tasks, now), BUSY), **said, **news}
    return [f"{site} ({reasons.get(site) or 'no answer'})" for site in sorted(sites)]


def _waiting(
    who: Sequence[str], sites: Iterable[str | None], now: float, version: int, until: float, **more: object
) -> Event:
    facts = {"who": who[:NAMED], "more": max(0, len(who) - NAMED), **more}
    facts |= {"left_s": max(0.0, until - now)} if until < inf else {"left_s": 0.0, "has_limit": False}
    facts["sites"] = sorted(set(filter(None, sites)))
    return Event(event="waiting", at=now, wall=time.time(), version=version, facts=facts)
