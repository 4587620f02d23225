"""What a run does about sites that are offline or new. A simulation has none, so its clients are only retried."""

from quorate.orchestrator.engine.core import pauses
from quorate.orchestrator.engine.core.actions import Action, Actions
from quorate.orchestrator.engine.core.decide import tasks
from quorate.orchestrator.engine.core.facts import Resumed
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Cause
from quorate.schemas.decisions import Invited, Offline
from quorate.schemas.run_records import OpenTask


def check(state: RunState, now: float) -> Actions:
    """Declare sites offline or back. Pause if the run needs absent sites; else do without their last scores."""
    if not state.rules.sites:
        return _give_up_idle_pool(state, now)
    if actions := _declare_offline(state, now) or _give_up_removed_sites(state):
        return actions
    return tasks.pause(state, now, {}) or _give_up_gone_sites(state, now)


def _declare_offline(state: RunState, now: float) -> Actions:
    before = state.offline_sites()
    silent = tuple(sorted(name for name, site in state.sites.items() if name and site.signs.seems_offline))
    if before == set(silent):
        return ()
    if state.paused_for(now) and before.difference(silent):  # one is back, so the outage may be over for all
        removed = tuple(site for site in silent if site in state.removed)
        assumed = tuple(site for site in silent if site not in state.removed)
        return [Offline(version=state.version, sites=removed, assumed=assumed)]
    return [Offline(version=state.version, sites=silent)]


def _give_up_removed_sites(state: RunState) -> Actions:
    """The run must not pause for their last scores."""
    if not (state.removed and state.has_last_version()):
        return ()
    return _give_up_scores(state, [task for task in state.unanswered() if task.site in state.removed], Cause.REMOVED)


def _give_up_gone_sites(state: RunState, now: float) -> Actions:
    offline = state.offline_sites()
    if not (offline and state.has_last_version()) or (state.paused_for(now) and pauses.needs_sites(state, offline)):
        return ()
    gone = offline - state.sites_that_are("silent")
    return _give_up_scores(state, [task for task in state.unanswered() if task.site in gone], Cause.OFFLINE)


def _give_up_idle_pool(state: RunState, now: float) -> Actions:
    """With `task_s`, a task may wait for hours. But the last scores are given up sooner if the pool is idle."""
    if not (state.spec.task_s and state.has_last_version()) or state.working_sites(state.open.values(), now):
        return ()
    unanswered = state.unanswered()
    since = max((task.asked_at for task in unanswered), default=now)  # a lost task is asked anew
    return _give_up_scores(state, unanswered, Cause.NOT_BEGUN) if now >= since + state.spec.unattended_s else ()


def _give_up_scores(state: RunState, unanswered: list[OpenTask], cause: Cause) -> Actions:
    evaluations = (task for task in unanswered if task.kind == "evaluate")
    return [action for task in evaluations for action in tasks.give_up(state, task, cause.reason())]


def resume(state: RunState, now: float) -> Actions:
    """Ask new sites to join, and begin the rounds. A continued run also asks those that refused or were offline."""
    actions: list[Action] = []
    if state.invites_again and state.offline_sites():
        actions.append(Offline(version=state.version, sites=()))
    known = state.joined_sites() | {task.site for task in state.open.values()}
    invited = tuple(
        site
        for site in state.rules.sites
        if (state.invites_again if state.status(site).has_refused else site not in known)
    )
    if invited:
        actions.append(Invited(version=state.version, sites=invited))
    return [*actions, Resumed(now)]
