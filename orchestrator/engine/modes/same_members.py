"""Every masked sum has the same members (docs/masked-rounds.md).

Some methods sum *constants* in round 1, such as the mean feature of each owner. An owner that came later would be the
only one in its sum with constants. If an owner were missing later, that sum would show in which directions the others'
features lie, and the rest of the constants would be the missing owner's. So version 1 waits for all owners as long as
it has retries, and each later version needs exactly those of version 1.

With any method, a site can demand the same with `protection: masks`. Version 1 then needs all owners too.
This mode only keeps an honest run within that demand. The site enforces it (`workers.governance.masks`).
"""

from collections.abc import Collection, Iterable
from dataclasses import dataclass, replace
from math import inf

from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.actions import Action, Actions
from quorate.orchestrator.engine.core.admission import TOO_LATE
from quorate.orchestrator.engine.core.facts import Merged, Voided, Warned
from quorate.orchestrator.engine.core.mode import Demand, Mode
from quorate.orchestrator.engine.core.site_status import seems_off
from quorate.orchestrator.engine.core.start import Outlook, described
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.modes import Setup
from quorate.orchestrator.experiment.straggler_policy import Reason
from quorate.schemas.decisions import Joined
from quorate.schemas.messages import Description


def modes(setup: Setup) -> list[Mode]:
    """A run with sites must learn what they demand, even if its method needs no fixed members."""
    plan = setup.plan
    active: list[Mode] = [SameMembers(plan.members)] if plan.straggler_policy.has_same_members else []
    if plan.experiment.sites and plan.versions:
        active.append(SitesDemand())
    return active


@dataclass(frozen=True)
class SameMembers(Mode):
    """demanded: the owners of every sum, if a site has demanded that. Otherwise version 1 settles them."""

    demanded: frozenset[str] = frozenset()

    def demand(self, state: RunState) -> Demand:
        """Round 1 needs everybody whose site the run has not given up, and later rounds need those who counted."""
        counted = {client for client, row in state.ledger.entries.items() if row.weight}
        consenting = {client for group in state.rounds for client in owners.consenting_clients(state, group)}
        members = self.demanded or counted
        if not state.is_first_round:
            latecomers = state.roster.sites.keys() - counted
            return Demand(members=members, reason=Reason.JOINT_START, excluded=latecomers)
        needed = set()
        if all(current.retries < state.spec.retries for current in state.rounds.values()):
            given_up = state.offline_sites() - state.expected_sites()
            needed = {client for client in consenting if state.roster.sites[client] not in given_up}
        return Demand(members=members, needed=needed, awaited=consenting, reason=Reason.JOINT_START)

    def keeps_place(self, state: RunState, site: str, until: float, now: float) -> float:
        """No round waits for a site to join. But round 1 pauses for one that goes offline after version 0."""
        if site not in state.joined_sites():
            until = -inf
        settles_members = state.is_first_round and not state.has_last_version()
        if settles_members and state.status(site).is_offline and site not in state.commit.offline:
            return max(until, state.pause.until if state.pause else now + state.rules.experiment.pause_s)
        return until

    def reserve(self, state: RunState, versions_left: range) -> range:
        """The run makes no version without a member, so it keeps none for it."""
        return range(0)

    def against_site(self, state: RunState, late: Description) -> str:
        """If no site has demanded the members, a late site may still join to get the model."""
        return "a site demands the same members in every sum, so none can join after the start" if self.demanded else ""

    def outlook(self, state: RunState, absent: Collection[str], outlook: Outlook) -> Outlook:
        """A site that misses the start is lost to the run. So all get `start_s`, and live ones even more."""
        needs_absent = outlook.needs_absent or not all(seems_off(state, site) for site in absent)
        return replace(outlook, needs_absent=needs_absent, idle_s=inf, awaits_offline=True)

    def after(self, state: RunState, action: Action) -> Actions:
        """Reject first updates that came while version 1 was being closed, and warn of the owners that it lacks."""
        if isinstance(action, Merged) and state.version == state.first_version + 1:
            voided = Voided(state.roster.sites, TOO_LATE, action.at, ends_tasks=False, forgets_private=True)
            consenting = (client for group in state.rounds for client in owners.consenting_clients(state, group))
            return [voided, *self._warn_of_latecomers(state, consenting, action.at)]
        if isinstance(action, Joined) and action.description and action.at is not None:
            return self._warn_of_latecomers(state, action.description.clients, action.at)
        return ()

    def _warn_of_latecomers(self, state: RunState, clients: Iterable[str], at: float) -> Actions:
        if not (missing := sorted(set(clients) & self.demand(state).excluded)):
            return ()
        words = (
            f"{listed(missing, 1)} missed version 1, and with secure aggregation this method takes no owner later "
            "(start all sites first, and raise start_s, rounds.in_flight, rounds.deadline_s or rounds.retries)"
        )
        return [Warned(words, at)]


@dataclass(frozen=True)
class SitesDemand(Mode):
    """A site that demands the same members is in the run from its start, or not at all."""

    def against_site(self, state: RunState, late: Description) -> str:
        """The sums so far lack it."""
        return "it demands the same members in every sum, but the run has begun without it" if late.same_members else ""

    def outlook(self, state: RunState, absent: Collection[str], outlook: Outlook) -> Outlook:
        """The start pauses for all sites if one of them demands the same members."""
        descriptions = described(state).fitting or state.descriptions
        is_demanded = any(one.same_members for one in descriptions)
        return replace(outlook, needs_absent=outlook.needs_absent or is_demanded)
