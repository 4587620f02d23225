"""When a site is offline, what its status is in the rounds, and until when the run keeps its place.

A site is offline if it has been asked something, and has shown no sign of life for a deadline. A sign of life is an
answer, the heartbeat of a task, or the claim that a site's worker renews while it runs. So a site that is busy with
another run is not offline. A loop that starts again counts the silence from its own start. The claim of a killed
worker lasts up to 15 s, so noticing that can take this long even with a shorter deadline.

A run that goes on at once (`StragglerPolicy`) does not wait that long: a missed renewal or a lost task is enough.
"""

from dataclasses import replace
from math import inf

from quorate.orchestrator.engine.core.site import Signs, Status, StatusName
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.core.stragglers import may_keep_encoding
from quorate.schemas.causes import Cause
from quorate.schemas.disk_faults import SILENT_LOSSES, DiskFault
from quorate.schemas.experiment import START_S, WEEK_S, Experiment
from quorate.schemas.messages import STARTING
from quorate.schemas.rounds import LONGEST_TASK_S
from quorate.schemas.run_records import OpenTask
from quorate.schemas.waiting import Trouble

POLL_S = 1.0
"""Seconds between two looks at the claims."""

GONE_S = 7.0
"""A worker renews its claim every five seconds. If it has not done so for this long, it is probably dead."""

BUSY_S = GONE_S + POLL_S
"""A site that renews its claim, and has not begun a task after so many seconds, is doing something else."""

OFFLINE_S = 60.0
"""How long an offline site may hold up a run that only scores a model, however long the deadline of its tasks is."""

ABSENT_S = 30.0
"""How long a start that can do without a site waits for it to take its task. A worker needs about as long to start."""

RETURN_S = 15.0
RETURN_SHARE = 1 / 4
"""How long a run expects a site that has joined and died: so many seconds, in which a worker can be restarted, or this
share of the time that the rounds had taken, but a deadline at most. A site that returns later gets the model."""


# --- offline or not


def gives_up_offline_sites(experiment: Experiment) -> bool:
    """Whether the run only scores a model, and was not told how long to wait. Somebody waits for such a command."""
    return experiment.evaluate.all_images and (experiment.start_s, experiment.pause_s) == (START_S, WEEK_S)


def silence_s(state: RunState) -> float:
    """Return how long a site may be silent before it counts as offline."""
    experiment = state.rules.experiment
    limit_s = experiment.rounds.deadline_s
    if gives_up_offline_sites(experiment):
        limit_s = min(limit_s, OFFLINE_S)
    if state.start and experiment.start_s != START_S:  # the experiment has chosen how long to wait
        return experiment.start_s
    return limit_s


def notices_quickly(state: RunState) -> bool:
    """Whether GONE_S of silence are enough."""
    return state.rules.policy.goes_on_at_once and not state.start


def offline_at(state: RunState, signs: Signs) -> float:
    """Return when a site will be offline if it stays silent; infinity if it is known to be there."""
    if signs.is_claimed:
        return inf
    if not notices_quickly(state):
        return signs.silent_since + silence_s(state)
    return signs.silent_since + (0.0 if signs.is_suspect else min(GONE_S, silence_s(state)))


def owing_sites(state: RunState) -> list[str]:
    """Return the sites that owe an answer, and work on no task of this run."""
    return [name for name, site in state.sites.items() if name and site.signs.silent_since < inf]


def silent_sites(state: RunState) -> list[str]:
    """Return the sites whose claims would show that they are alive."""
    return [site for site in owing_sites(state) if not state.signs(site).is_suspect]


def seems_off(state: RunState, site: str) -> bool:
    """Whether a site shows no sign of life, and does not wait for its owner. It need not be offline yet."""
    signs = state.signs(site)
    return state.status(site).is_offline or (signs.lacks_worker and not signs.trouble)


def busy_sites(state: RunState, now: float) -> set[str]:
    """Return the sites that are online, but let a task of this run wait and work on no other one of it."""
    working = {task.site for task in (*state.open.values(), *state.expired.values()) if task.started_at is not None}
    waiting = {task.site for task in state.open.values() if task.sent and now >= task.asked_at + BUSY_S}
    claimed = {site for site in waiting - working if site and state.signs(site).is_claimed}
    return {site for site in claimed if now < state.signs(site).silent_since + GONE_S}  # a claim outlasts its worker


def troubles(state: RunState) -> dict[str, Trouble]:
    """Return what the owners of sites must do."""
    told = {name: site.signs.trouble for name, site in state.sites.items() if name and site.signs.trouble}
    return told | {name: Trouble(kind="disk", fault=fault) for name, fault in disk_faults(state).items()}


def disk_faults(state: RunState) -> dict[str, DiskFault]:
    """Return why sites cannot write their ledgers."""
    return {name: site.signs.disk_fault for name, site in state.sites.items() if name and site.signs.disk_fault}


def next_change_at(state: RunState, now: float) -> float:
    """Return when the status of a site may next change by the time alone."""
    moments = []
    for site in state.sites.values():
        moments.append(min(offline_at(state, site.signs), site.signs.silent_since + silence_s(state)))
        moments.append(site.status.until)
    return min((moment for moment in moments if moment > now), default=inf)


# --- the status


def with_name(status: Status, until: float, now: float, *, is_off: bool, is_ready: bool, has_begun: bool) -> Status:
    """Return the status with its name, as in docs/reference/rounds.md. until: how long the run would wait."""
    name: StatusName
    if status.has_refused and is_ready:  # otherwise it has been asked again
        name = "refused"
    elif is_off:
        name = "silent" if now < until else "gone"
    elif is_ready:
        name = "ready"
    else:
        name = "encoding" if has_begun and now < until else "invited"
    keeps_place = now < until and name not in ("refused", "ready")
    return replace(status, name=name, until=until if keeps_place else -inf)


def in_rounds(state: RunState, now: float) -> dict[str, Status]:
    """Return the status of each site once the run has version 0."""
    preparing = {task.site for task in state.open.data.values() if task.kind in STARTING}
    joined = state.joined_sites()
    statuses = {}
    for site in state.rules.sites:
        status = state.status(site)
        is_absent = status.is_offline or site not in joined
        until = _kept_until(state, site, now, has_joined=site in joined) if is_absent else -inf
        is_ready = site not in preparing
        statuses[site] = with_name(status, until, now, is_off=status.is_offline, is_ready=is_ready, has_begun=True)
    return statuses


def _kept_until(state: RunState, site: str, now: float, *, has_joined: bool) -> float:
    """Until when the run would wait for a site that is offline or has not joined."""
    if site in state.removed or state.is_cut_short:
        return -inf
    until = -inf
    if not state.status(site).is_offline:
        until = joins_by(state, site)
    elif notices_quickly(state):
        until = _returns_by(state, site, has_joined=has_joined)
    for mode in state.rules.modes:
        until = mode.keeps_place(state, site, until, now)
    return until


def _returns_by(state: RunState, site: str, *, has_joined: bool) -> float:
    """An offline site that has not joined must have shown up before."""
    signs = state.signs(site)
    wait_s = silence_s(state)
    if not has_joined:
        return min(joins_by(state, site), signs.silent_since + wait_s) if signs.has_shown_up else -inf
    wait_s = min(wait_s, max(RETURN_S, RETURN_SHARE * (signs.silent_since - state.commit.began)))
    return signs.silent_since + wait_s


def joins_by(state: RunState, site: str) -> float:
    """Return until when the run waits for a site that missed the start: not at all if it fails or needs approval."""
    task = state.invitation_of(site)
    if task is None or _is_stuck(state, task):
        return -inf
    began = max(task.started_at or task.asked_at, state.resumed_at)
    since = min(max(began, state.notes(task).advanced_at), began + LONGEST_TASK_S)
    return since + max(state.spec.unattended_s, START_S)


def _is_stuck(state: RunState, task: OpenTask) -> bool:
    """Whether a late site cannot do its task. One whose worker is gone counts as offline instead."""
    notes = state.notes(task)
    if notes.cause == Cause.STILL_ENCODING:
        return not may_keep_encoding(task, notes.cause)
    return notes.cause not in (None, *SILENT_LOSSES) and notes.spare_attempts <= 0
