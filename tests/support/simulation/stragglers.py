"""The two promises about stragglers, written from docs/rounds.md and without the core's own rules.

A round waits only for its quorum, for the owners that a masked sum needs, and at the end of the run. And by that end,
every live owner has contributed.
"""

from math import ceil

from quorate.schemas.messages import ALL
from tests.support.simulation.audit import require


def check_wait(state, wait, audit):
    """No round that could go on takes part in this wait."""
    scenario = audit.scenario
    if state.start or state.has_last_version() or _is_synchronous(state) or _masks_need_more(state, scenario):
        return
    if (state.closing and not scenario.method.ensembles) or _is_at_the_end(state, audit):
        return
    for group in state.roster.members.keys() - state.closing.keys():
        require(not _is_kept_from_asking(state, group), f"{group} asks nobody while it waits for {wait.cause.name}")
        if (until := _grace_ends_at(state, group)) is not None:
            require(wait.until <= until, f"{group} has its quorum, and waits for {wait.cause.name}")
            audit.reached["wait judged"] += 1


def _owners(state):
    return len(state.roster.sites) + len(_unjoined(state))


def _unjoined(state):
    return set(state.rules.sites) - {description.site for description in state.descriptions}


def _is_synchronous(state):
    return state.spec.refill == "at_close" and state.spec.quorum >= min(state.spec.in_flight, _owners(state))


def _masks_need_more(state, scenario):
    """A running sum can spare an owner only while all take part, and the others' earlier shares are in it."""
    if not scenario.plan.experiment.secure_aggregation:
        return False
    if "members" in scenario.kind or not state.spec.max_staleness:
        return True
    has_all_shares = state.spec.in_flight >= _owners(state) and state.latest.keys() >= state.accepted_clients()
    return scenario.kind == "running sum" and not has_all_shares


def _is_at_the_end(state, audit):
    """Whether the model may have converged, or the owners that lack updates need all versions that are left.

    Each other variant then keeps one version, in which it can learn from them. An owner without a variant needs two.
    """
    wanted = state.spec.min_updates
    left = state.versions_left - len(state.closing)
    if not left or (state.spec.tolerance and state.version >= state.first_version + 2):
        return True
    if wanted and len(state.rounds) > 1 and left <= 2 * len(state.roster.members.get(ALL, ())):
        return True
    fewest = [min(audit.in_variant[client] for client in clients) for clients in state.roster.members.values()]
    lacking = [max(0, wanted - updates) for updates in fewest]
    if _unjoined(state) or state.offline_sites():
        lacking.append(wanted + 1)
    return any(lacking) and left <= sum(max(1, one) for one in lacking)


def _is_kept_from_asking(state, group):
    busy = {*state.training_clients(), *state.accepted_clients()}
    absent = {*state.offline_sites(), *state.refusals(), *(state.restart.sites if state.restart else ())}
    free = [one for one in state.roster.members[group] if one not in busy and state.roster.sites[one] not in absent]
    has_slots = state.spec.in_flight >= len(state.roster.sites) and state.spec.refill == "at_close"
    return bool(free) and has_slots and not state.rounds[group].batches


def _grace_ends_at(state, group):
    """At the latest; None without the quorum. A grace period in proportion to a task needs one that is not late."""
    updates = [update for update in state.accepted.values() if update.group == group]
    share = len(state.roster.members[group]) / len(state.roster.sites)
    if len({update.client for update in updates}) < ceil(state.spec.quorum * share):
        return None
    current = state.rounds[group]
    if state.spec.grace_factor and all(update.base != current.base for update in updates):
        return None
    reached = max(current.opened_at, *(update.at for update in updates))
    return reached + state.spec.grace_after(reached - current.since)


def check_contributions(state, audit):
    """The run has finished. Each owner of a site that has always been at work, however slowly, is in its model.

    A run may leave owners out if it asks only some of them, limits their updates, or has too few versions for them.
    """
    scenario, rounds = audit.scenario, state.spec
    if rounds.in_flight < len(scenario.clients) or scenario.kind == "privacy" or state.is_cut_short:
        return
    for site, description in scenario.descriptions.items():
        if not scenario.habits[site].is_steady or site in state.refusals():
            continue
        for client in description.clients:
            wanted = _wanted(state, audit, site)
            require(audit.since_start[client] >= wanted, f"{client} is live, and has not contributed {wanted} times")
            audit.reached["contribution checked"] += bool(wanted)


def _wanted(state, audit, site):
    """With variants or after a late start, an owner has only a part of the versions."""
    rounds = state.spec
    if tuple(state.rounds) != (ALL,):
        return min(rounds.min_updates, 1) if rounds.versions > len(audit.scenario.clients) else 0
    return min(rounds.min_updates, rounds.versions if site in audit.first_sites else 1)
