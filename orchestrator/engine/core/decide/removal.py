"""A run that needs a removed site ends, because that site cannot come back. Any other run goes on without it.

The rules look at what the run waits for, and not at why. So they also hold for the waits of any mode.
"""

from collections.abc import Set

from quorate.orchestrator.engine.core import errors, owners, pauses, start, stragglers
from quorate.orchestrator.engine.core.actions import Actions, Fail, Wait, WaitCause
from quorate.orchestrator.engine.core.decide import course
from quorate.orchestrator.engine.core.state import RunState
from quorate.schemas.causes import Stop


def in_rounds(state: RunState, wait: Wait, now: float) -> Actions:
    """Return how the run ends instead of this wait; nothing if the wait needs no removed site."""
    if not state.removed or state.has_last_version():
        return ()
    return _end(state, _needed_in_rounds(state, wait, now), now)


def without_party(state: RunState, now: float) -> Actions:
    """Return how a run ends if a party that it needs is removed, such as a key holder. Its last scores need none."""
    needed = state.removed & state.rules.limits.parties
    return _end(state, needed, now) if needed and not state.has_last_version() else ()


def at_start(state: RunState, now: float) -> Actions:
    """Return the failure of a start that needs a removed site. The run has no model to end with."""
    if not state.removed:
        return ()
    return _end(state, state.removed & state.rules.limits.parties or _needed_at_start(state, now), now)


def _needed_in_rounds(state: RunState, wait: Wait, now: float) -> Set[str]:
    paused = state.paused_for(now)
    if wait.cause is WaitCause.PAUSE and paused and paused <= state.removed:
        return paused
    for group in owners.groups_online(state):
        lacking = owners.needed_clients(state, group) - state.accepted_clients()
        if demanded := _removed_sites_of(state, lacking):
            return demanded
        removed = _removed_sites_of(state, set(owners.willing_clients(state, group)))
        if removed and not stragglers.joining_sites(state) and pauses.is_too_few_without(state, removed, group):
            return removed
    return set()


def _removed_sites_of(state: RunState, clients: Set[str]) -> Set[str]:
    return state.removed.intersection(state.roster.sites.get(client) for client in clients)


def _needed_at_start(state: RunState, now: float) -> Set[str]:
    """Until the start pauses, the answers of the other sites may still show that it can do without these."""
    absent = start.sites_without_answer(state)
    removed = state.removed & absent
    if not (removed and start.start_of(state).outlook.needs_absent):
        return set()
    is_needed = removed == absent or (state.paused_for(now) and start.cannot_do_without(state, removed))
    return removed if is_needed else set()


def _end(state: RunState, needed: Set[str], now: float) -> Actions:
    if not needed:
        return ()
    reason = Stop.REMOVED.reason(", ".join(sorted(needed)))
    if state.version == 0:
        return [Fail(errors.without_model(state, reason.words))]
    return course.end_now(state, reason, now)
