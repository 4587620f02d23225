"""The status of each site, and until when the run keeps its place. Pure functions: no I/O, no clock.

`_status` is the table of docs/reference/rounds.md. The start and the rounds differ only in how long they keep a place.
"""

from dataclasses import dataclass
from math import inf

from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.site_monitor import GONE_S, POLL_S, SiteMonitor
from quorate.orchestrator.engine.site_signs import Status
from quorate.orchestrator.engine.stragglers import may_keep_encoding
from quorate.orchestrator.engine.task_state import WORKER_GONE, TaskState
from quorate.schemas.decisions import ON_REQUEST
from quorate.schemas.experiment import START_S, Experiment
from quorate.schemas.messages import STARTING, STILL_ENCODING
from quorate.schemas.rounds import LONGEST_TASK_S, stretched
from quorate.schemas.run_records import OpenTask

RETURN_S, RETURN_SHARE = 15.0, 1 / 4
"""How long a run expects a site that has joined and died: so many seconds, in which a worker can be restarted, or this
share of the time that the rounds had taken, but a deadline at most. A site that returns later gets the model."""


def _status(now: float, until: float, *, has_refused: bool, is_off: bool, is_ready: bool, has_begun: bool) -> Status:
    """The first rule that applies decides. until: how long the run would wait for the site."""
    if has_refused and is_ready:  # otherwise it has been asked again
        return Status("refused")
    if is_off:
        return Status("silent", until) if now < until else Status("gone")
    if is_ready:
        return Status("ready")
    if now < until:
        return Status("encoding" if has_begun else "invited", until)
    return Status("invited")


# --- at the start


@dataclass(frozen=True)
class StartWait:
    """The limits of one wait. end: for the sites that have not begun. awaits_offline: as in `Outlook`."""

    start_s: float
    end: float
    awaits_offline: bool


def at_start(tasks: TaskState, site: str | None, wait: StartWait, monitor: SiteMonitor, now: float) -> Status:
    """Return the status of a site that owes the start an answer. None is the pool."""
    own = [task for task in tasks.open.values() if task.site == site]
    until = max(_task_ends(tasks, task, wait, monitor, now) for task in own)
    is_off = site is not None and now >= tasks.signs[site].silent_since + GONE_S and tasks.seems_off(site)
    has_begun = all(task.kind != "describe" or task.started_at is not None for task in own)
    return _status(now, until, has_refused=False, is_off=is_off, is_ready=False, has_begun=has_begun)


def _task_ends(tasks: TaskState, task: OpenTask, wait: StartWait, monitor: SiteMonitor, now: float) -> float:
    """A site that works has `start_s` from its last advance, but ten times that at most."""
    if tasks.pause and tasks.pause.sites:
        return tasks.pause.until if task.site in tasks.pause.sites else now
    if task.site and task.started_at is not None:
        return max(wait.end, min(tasks.advanced_at(task) + wait.start_s, task.started_at + stretched(wait.start_s)))
    if wait.awaits_offline:
        return wait.end
    offline_at = max(now + POLL_S, monitor.offline_at(tasks.signs[task.site]))
    return now if task.site in tasks.offline else min(wait.end, offline_at)


# --- in the rounds


def in_rounds(state: RunState, site: str, experiment: Experiment, monitor: SiteMonitor, now: float) -> Status:
    """Return the status of a site once the run has version 0."""
    until, is_off = _kept_until(state, site, experiment, monitor, now), site in state.offline
    is_ready = not any(task.site == site and task.kind in STARTING for task in state.open.values())
    return _status(now, until, has_refused=site in state.refused, is_off=is_off, is_ready=is_ready, has_begun=True)


def _kept_until(state: RunState, site: str, experiment: Experiment, monitor: SiteMonitor, now: float) -> float:
    """Until when the run would wait for a site that is offline or has not joined."""
    has_joined = any(found.site == site for found in state.commit.descriptions)
    if state.stopped == ON_REQUEST or state.awaits_second_sum:
        return -inf
    if site not in state.offline:
        return -inf if has_joined else joins_by(state, site)
    until = _returns_by(state, site, experiment, monitor, has_joined=has_joined) if monitor.is_quick else -inf
    settles_members = state.joint_start and state.is_first_round and not state.has_last_version()
    if settles_members and site not in state.commit.offline:
        return max(until, state.pause.until if state.pause else now + experiment.pause_s)
    return until


def _returns_by(state: RunState, site: str, experiment: Experiment, monitor: SiteMonitor, *, has_joined: bool) -> float:
    """An offline site that has not joined must have shown up before. With older defaults each has a whole deadline."""
    signs, wait_s = state.signs[site], monitor.limit_s
    if not has_joined:
        return min(joins_by(state, site), signs.silent_since + wait_s) if signs.has_shown_up else -inf
    if experiment.switches.notices_dead_sites_early:
        wait_s = min(wait_s, max(RETURN_S, RETURN_SHARE * (signs.silent_since - state.commit.began)))
    return signs.silent_since + wait_s


def joins_by(state: RunState, site: str) -> float:
    """Until when the run waits for a site that has missed the start: not at all if it fails or awaits an approval."""
    task = state.invitation_of(site)
    if task is None or state.joint_start or not state.spec.waits_for_slow_sites or _is_stuck(state, task):
        return -inf
    began = max(task.started_at or task.asked_at, state.resumed_at)
    since = min(max(began, state.advanced_at(task)), began + LONGEST_TASK_S)
    return since + max(state.spec.unattended_s, START_S)


def _is_stuck(state: RunState, task: OpenTask) -> bool:
    """Whether a late site cannot do its task. One whose worker is gone counts as offline instead."""
    excuse = state.excuses.get(task.task_id, WORKER_GONE)
    if excuse.startswith(STILL_ENCODING):
        return not may_keep_encoding(state, task, excuse)
    return excuse != WORKER_GONE and state.spare_attempts.get(task.task_id, 0) <= 0
