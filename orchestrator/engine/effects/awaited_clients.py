"""Says which clients a run waits for, how long at most, and what the sites do.

The displays show it; the journal does not keep it.
"""

import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import AbstractContextManager
from itertools import starmap
from math import inf

from quorate.infra.terminal.formatting import duration
from quorate.orchestrator.engine.core import owners, pauses, site_status, start, stragglers
from quorate.orchestrator.engine.core.pauses import BUSY
from quorate.orchestrator.engine.core.round_rule import deadline_at
from quorate.orchestrator.engine.core.site_status import busy_sites
from quorate.orchestrator.engine.core.state import ASSUMED_IMAGES, RunState
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.experiment.preflight import needs_all_sites
from quorate.protection.key_holder_client import waits_announced_to
from quorate.schemas.activity import Activity
from quorate.schemas.causes import Cause
from quorate.schemas.events import held_versions
from quorate.schemas.run_records import Event, OpenTask
from quorate.schemas.waiting import KEY_HOLDER, Trouble, way_out

NAMED = 8
"""Most clients that are named."""

WORKING_S = 5.0
"""A site that has had a task for so long is working. One that waits for its owner says so at once."""

NO_POOL_WORKER = "no worker of the pool is free"

USUAL_WORK = {
    "describe": "reading its data",
    "init": "making version 0",
    "encode": "encoding images",
    "train": "training",
    "evaluate": "scoring",
    "merge": "merging",
}
"""By the kind of a task that has begun, what its worker does if it does not say."""


# --- at the start


def show_start(context: Context, now: float) -> None:
    """Announce for whom the start waits. The limit covers the wait, the pause, and one more wait."""
    state = context.state
    until = max(now, start.waits_until(state))
    pause_s = start.pause_s(state, until, start.sites_without_worker(state))
    if pause_s or state.paused_for(now):
        until += pause_s + start.after_pause_s(state)
    if needs_all_sites(context.plan) and not state.sites_asked_to("describe"):
        until = inf  # round 1 would wait for the same sites again
    busy = busy_sites(state, now)
    off = state.sites_that_are("silent", "gone")
    tasks = [task for task in state.open.values() if task.site not in state.removed]
    waiting = in_pause(state, now, until) or at_start(
        tasks, now, until, _excuses(state), state.activity_of, busy=busy, off=off, known=pauses.known_absences(state)
    )
    context.journal.announce(with_troubles(waiting, state, context.run))


def at_start(
    tasks: Iterable[OpenTask],
    now: float,
    until: float,
    excuses: Mapping[str, str] | None = None,
    activity_of: Callable[[OpenTask], Activity | None] = lambda _: None,
    *,
    busy: Collection[str] = (),
    off: Collection[str] = (),
    known: Mapping[str, str] | None = None,
) -> Event | None:
    """The sites that describe themselves or encode, or the worker that makes version 0; None if there are none.

    excuses: why tasks were postponed. busy: see `busy_sites`. off: those that are silent or gone.
    known: see `known_absences`.
    """
    by_site: dict[str | None, list[OpenTask]] = {}
    for task in tasks:
        by_site.setdefault(task.site, []).append(task)
    who = []
    for site, of_site in by_site.items():
        task = max(of_site, key=lambda task: (activity_of(task) is not None, task.started_at is not None))
        if site and known and site in known:
            doing = known[site]
        elif site in off:
            doing = "offline"
        elif task.started_at is None:
            doing = (excuses or {}).get(task.task_id, BUSY if site in busy else _why_not_begun(task))
        else:
            doing = _in_words(activity_of(task)) or USUAL_WORK[task.kind]
        who.append(_doing(f"site {site}" if site else "the pool", doing))
        if task.kind == "encode" and site not in off:
            until = inf  # more tasks that encode may follow
    return _waiting(who, by_site, now, 0, until) if who else None


def _why_not_begun(task: OpenTask) -> str:
    if task.kind != "encode":
        return "no worker has taken the task yet"
    return (
        "images still to encode" if task.site else "no worker is encoding"
    )  # only a heartbeat shows that it has begun


# --- in the rounds


def show_rounds(context: Context, now: float, delivered: int | None) -> None:
    """Announce for whom the rounds wait. delivered: the latest version that was delivered."""
    state = context.state
    waiting = in_round(state, now, needed_until=pauses.needed_until(state, now), delivered=delivered)
    waiting = waiting or for_nobody(now, state.version)
    if context.plan.experiment.simulate:
        waiting.facts["simulated"] = state.training_clients()
    if state.rules.sites:
        waiting.facts["models"] = held_versions(context.journal.events, state.rules.sites)
    context.journal.announce(with_troubles(waiting, state, context.run))


def in_round(
    state: RunState, now: float, *, needed_until: float | None = None, delivered: int | None = None
) -> Event | None:
    """For whom the run waits, and what each site does; None if there is nothing to say.

    needed_until: when it gives up absent sites that it needs. delivered: the latest version that was delivered.
    """
    if paused := in_pause(state, now, needed_until or inf):
        reason = owners.demand(state).reason
        if reason and not state.has_last_version():
            paused.facts["reasons"] = [state.rules.policy.explain(reason)]
        return _with_work(paused, state)
    if state.is_on_hold and state.expected_sites() and delivered == state.version:
        return _with_work(_on_hold(state, now), state)
    waiting = _with_work(_for_updates(state, now, needed_until) or _for_results(state, now, needed_until), state)
    return waiting if waiting.facts["who"] or waiting.facts["doing"] else None


def for_nobody(now: float, version: int) -> Event:
    """The event that replaces the one before it when the run no longer waits."""
    return _waiting((), (), now, version, now)


def _on_hold(state: RunState, now: float) -> Event:
    """The expected sites. One that encodes has no limit, because each advance renews its time."""
    statuses = {site: state.status(site) for site in sorted(state.expected_sites())}
    work = _why_idle(state, now) | _work_by_site(state)
    until = max(status.until if status.name == "silent" else inf for status in statuses.values())
    who = [_doing(site, work.get(site, "not ready yet")) for site in statuses]
    experiment = state.rules.experiment
    is_protected = bool(experiment.privacy or experiment.secure_aggregation)
    return _waiting(who, statuses, now, state.version, until, on_hold=True, is_protected=is_protected)


def _for_updates(state: RunState, now: float, needed_until: float | None) -> Event | None:
    """The clients that keep a round open. Below the floor, retries and a pause may follow, so there is no limit."""
    if state.has_last_version():
        return None
    required = [one for group in state.rounds for one in stragglers.required_owners(state, group, now)]
    training = state.tasks_that("train")
    online = [task for task in training if needed_until or not state.status(task.site).is_offline]
    if not (tasks := [one.task for one in required] or online or training):
        return None
    groups = {task.group for task in tasks if task.clients}
    rounds = [(owners.round_numbers(state, group), owners.progress(state, group)) for group in groups]
    if not all(progress.reaches(spec.floor) for spec, progress in rounds):
        until = max(needed_until or inf, _given_up_at(state, tasks) if required else now)
    else:
        until = _given_up_at(state, tasks) if required else max(starmap(deadline_at, rounds))
    reasons = sorted({state.rules.policy.explain(one.reason) for one in required})
    sites = [task.site for task in tasks]
    return _waiting(_names(state, tasks, now), sites, now, state.version, until, reasons=reasons)


def _given_up_at(state: RunState, tasks: Iterable[OpenTask]) -> float:
    """When the last task is given up. A site that encodes has no limit, because each advance renews its time.

    Nor has one without a worker that would get hours for its task: unless it returns, it is offline long before.
    """
    limits = [-inf]
    for task in tasks:
        status = state.status(task.site)
        if status.is_offline:
            limits.append(status.until)
        elif state.notes(task).cause == Cause.STILL_ENCODING or _seems_dead_with_hours(state, task):
            return inf
        else:
            limits.append(state.expires_at(task))
    return max(limits)


def _seems_dead_with_hours(state: RunState, task: OpenTask) -> bool:
    return state.images_of(task) >= ASSUMED_IMAGES and state.signs(task.site or "").lacks_worker


def _for_results(state: RunState, now: float, needed_until: float | None) -> Event:
    """Who evaluates or merges. The run may pause for the last scores too."""
    tasks = [task for task in state.open.values() if task.kind in ("evaluate", "merge")]
    until = _given_up_at(state, tasks)
    sites = {task.site for task in tasks if task.site}
    if pauses.needs_sites(state, sites):
        until = max(until, needed_until or inf)
    idle = _why_idle(state, now)
    excuses = _excuses(state)
    who = {}  # a site may owe the scores of several versions
    for task in sorted(tasks, key=lambda task: state.activity_of(task) is not None):
        name = f"{'the evaluation' if task.kind == 'evaluate' else 'the merge'} by {task.site or 'the pool'}"
        excuse = idle.get(task.site or "") or excuses.get(task.task_id)
        who[name] = _doing(name, _in_words(state.activity_of(task)) or excuse)
    return _waiting(sorted(who.values()), sites, now, state.version, until)


def _names(state: RunState, tasks: Iterable[OpenTask], now: float) -> list[str]:
    """The clients of the tasks, or the sites that have none yet. A site may still be busy with an earlier task."""
    work = _why_idle(state, now) | _work_by_site(state)
    excuses = _excuses(state)
    names: set[str] = set()
    for task in tasks:
        site = task.site or ""
        doing = _in_words(state.activity_of(task)) or work.get(site) or excuses.get(task.task_id)
        names.update(_doing(name, doing) for name in task.clients or [site])
    return sorted(names)


def _why_idle(state: RunState, now: float) -> dict[str, str]:
    """By site. The pool has the empty name."""
    idle = dict.fromkeys(busy_sites(state, now), BUSY) | dict.fromkeys(state.offline_sites(), "offline")
    if now >= state.signs(None).silent_since + site_status.BUSY_S:
        idle[""] = NO_POOL_WORKER
    return idle | pauses.known_absences(state)


def _work_by_site(state: RunState) -> dict[str, str]:
    """What the sites that are online do. A later rule replaces an earlier one.

    A site that joins may be between two tasks, or between two attempts if it has asked for more time to encode.
    """
    online = [(task.site, task) for task in state.unanswered() if task.site and not state.status(task.site).is_offline]
    causes = {site: cause for site, task in online if (cause := state.notes(task).cause)}
    joining = {site for site, task in online if task.kind == "describe" and (task.sent or task.attempt == 1)}
    work = dict.fromkeys(joining - causes.keys(), "encoding or about to encode")
    work |= {site: USUAL_WORK[task.kind] for site, task in online if task.started_at is not None}
    work |= {site: "encoding images" for site, cause in causes.items() if cause == Cause.STILL_ENCODING}
    return work | {site: said for site, task in online if (said := _in_words(state.activity_of(task)))}


def _with_work(waiting: Event, state: RunState, *, only_joining: bool = False) -> Event:
    joining = sorted(state.sites_asked_to("describe"))
    doing = {site: work for site, work in _work_by_site(state).items() if site in joining or not only_joining}
    return waiting.model_copy(update={"facts": waiting.facts | {"doing": doing, "joining": joining}})


# --- for the key holder


def showing_key_holder(current: Callable[[], Context]) -> AbstractContextManager[None]:
    """In this block, announce when the loop waits for the key holder, and when that is over."""

    def announce(is_waiting: bool) -> None:
        context = current()
        state = context.state
        who = [KEY_HOLDER] if is_waiting else []
        models = held_versions(context.journal.events, filter(None, state.roster.sites.values()))
        waiting = _waiting(who, (), context.clock.now(), state.version, inf, blocked=is_waiting, models=models)
        context.journal.announce(with_troubles(_with_work(waiting, state, only_joining=True), state, context.run))

    return waits_announced_to(announce)


def for_key_holder(run: str, now: float, version: int, left_s: float) -> Event:
    """The wait for a key holder that does not answer."""
    command = f"`quorate cancel {run}` ends the run"
    troubles = {KEY_HOLDER: Trouble(kind="absence", reason=command).model_dump()}
    who = [_doing(KEY_HOLDER, "no answer")]
    return _waiting(who, (), now, version, now + left_s, blocked=True, troubles=troubles, way_out=command)


# --- at any time


def in_pause(state: RunState, now: float, until: float | None = None) -> Event | None:
    """The sites for which the run pauses and that are not back yet; None if there are none."""
    idle = {task.site for task in state.open.values() if task.started_at is None or state.notes(task).excuse}
    idle.update(site_status.disk_faults(state))  # such a site begins each task, and cannot answer it
    sites = [site for site in state.paused_for(now) - state.removed if site in idle]
    if not (state.pause and sites):
        return None
    who = pauses.with_excuses(state, sites, {}, now)
    return _waiting(who, sites, now, state.version, until or state.pause.until, paused=True)


def with_troubles(waiting: Event | None, state: RunState, run: str = "NAME", command: str = "") -> Event | None:
    """The event with all sites that cannot work until a person acts, and how to end a wait for them.

    A wait without a limit names that command too, once it has outlasted a deadline.
    """
    if waiting is None:
        return None
    facts = waiting.facts
    command = command or way_out(run, state.version, state.first_version)
    awaited = set(facts.get("sites", ()))
    offline = state.offline_sites()
    started = ((task.site, task.started_at) for task in state.open.values())
    working = {site for site, at in started if at is not None and waiting.at - at >= WORKING_S}
    unwritable = set(site_status.disk_faults(state))
    working -= unwritable
    troubles = {site: trouble for site, trouble in site_status.troubles(state).items() if site not in working}
    needed = (state.sites_that_are("silent", "gone") & awaited) | (offline & state.paused_for(waiting.at))
    needed -= unwritable
    troubles |= {site: Trouble(kind="absence", reason=command, is_hung=state.signs(site).is_hung) for site in needed}
    since = max(current.since for current in state.rounds.values())
    is_endless = awaited and not facts.get("has_limit", True) and waiting.at >= since + state.spec.deadline_s
    if facts.get("paused") or facts.get("on_hold") or is_endless or awaited & {*troubles, *offline}:
        facts = facts | {"way_out": command}
    troubles |= {site: Trouble(kind="refusal", reason=reason) for site, reason in state.refusals().items()}
    dumped = {site: trouble.model_dump() for site, trouble in troubles.items() if site not in state.removed}
    return waiting.model_copy(update={"facts": facts | {"troubles": dumped | facts.get("troubles", {})}})


def _excuses(state: RunState) -> dict[str, str]:
    """Why open tasks were postponed."""
    return {task_id: notes.excuse.words for task_id, notes in state.task_notes.items() if notes.excuse}


def _doing(name: str, work: str | None) -> str:
    return f"{name} ({work})" if work else name


def _in_words(activity: Activity | None) -> str:
    if activity is None:
        return ""
    return f"{activity}, about {duration(activity.left_s)} left" if activity.left_s else str(activity)


def _waiting(
    who: Sequence[str], sites: Iterable[str | None], now: float, version: int, until: float, **more: object
) -> Event:
    facts = {"who": who[:NAMED], "more": max(0, len(who) - NAMED), **more}
    facts |= {"left_s": max(0.0, until - now)} if until < inf else {"left_s": 0.0, "has_limit": False}
    facts["sites"] = sorted(set(filter(None, sites)))
    return Event(event="waiting", at=now, wall=time.time(), version=version, facts=facts)
