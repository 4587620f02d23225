"""What a run does about sites that are offline or new, and about a pool without workers."""

from quorate.orchestrator.engine.core import pauses
from quorate.orchestrator.engine.core.actions import Action, Actions
from quorate.orchestrator.engine.core.decide import tasks
from quorate.orchestrator.engine.core.facts import Resumed
from quorate.orchestrator.engine.core.site_status import notices_quickly
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Cause
from quorate.schemas.decisions import Invited, Offline
from quorate.schemas.run_records import OpenTask


def check(state: RunState, now: float) -> Actions:
    """Declare sites offline or back. Pause if the run needs absent sites; else do without their last scores."""
    if (actions := _give_up_gone_pool(state, now)) or not state.rules.sites:
        return actions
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
    if notices_quickly(state) and offline >= state.joined_sites() and _may_still_pause(state):
        return ()  # the outage is probably the coordinator's, and the run would end without any score
    gone = offline - state.sites_that_are("silent")
    return _give_up_scores(state, [task for task in state.unanswered() if task.site in gone], Cause.OFFLINE)


def _may_still_pause(state: RunState) -> bool:
    return bool(state.rules.experiment.pause_s) and not (state.pause or state.is_cut_short)


def _give_up_gone_pool(state: RunState, now: float) -> Actions:
    """A task may wait in its queue for hours. Those that hold the run up get one deadline once the pool is gone."""
    if now < state.pool_gone_at():
        return ()
    kinds = ("merge", "evaluate") if state.has_last_version() else ("merge",)
    waiting = (task for task in state.unanswered() if task.site is None and task.kind in kinds)
    late = (task for task in waiting if task.started_at is None and now >= task.asked_at + state.spec.deadline_s)
    return [action for task in late for action in tasks.give_up(state, task, Cause.NOT_BEGUN.reason())]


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
