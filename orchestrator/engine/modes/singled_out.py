"""A run pauses before a first sum of constants that would newly single out a site (docs/masked-rounds.md).

The start waits for the sites whose absence would do that, and round 1 needs their updates. If the sum exposes a site
although nobody is missing, only an operator's agreement lets the run go on. Later rounds never pause for this.
"""

from collections.abc import Collection, Sequence, Set
from dataclasses import dataclass, field, replace
from enum import Enum
from math import inf

from quorate.orchestrator.engine.core import owners
from quorate.orchestrator.engine.core.mode import NO_DEMAND, Demand, Mode, Objection
from quorate.orchestrator.engine.core.start import Describe, Outlook, active_clients, described, start_of
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.modes import Setup
from quorate.orchestrator.experiment import sum_records
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.privacy import exposures
from quorate.orchestrator.storage.sum_members import demanding_sites
from quorate.schemas.exposure import Exposure, warnings
from quorate.schemas.messages import Description
from quorate.schemas.run_records import OpenTask
from quorate.schemas.run_sums import RunSums


class Why(Enum):
    """Why round 1 waits for an owner."""

    EXPOSURE = "a first sum without it would single out a site"


def modes(setup: Setup) -> list[Mode]:
    """A run whose sums have no constants only warns."""
    return [SingledOut(setup.plan)] if sum_records.pauses_before_exposure(setup.plan) else []


@dataclass(frozen=True)
class SingledOut(Mode):
    """found: the exposures of the sums that were tried, because `demand` is asked often."""

    plan: Plan
    found: dict[object, list[Exposure]] = field(default_factory=dict, compare=False)

    def objection(self, state: RunState) -> Objection | None:
        """Object to the sum that the run would make if it went on now."""
        sites, clients = self._at_start(state) if state.start else self._in_round(state)
        found = self._unagreed(state, sites, clients)
        awaited = frozenset(_lacking_sites(state, sites, clients) - state.agreed)
        is_left_to_round = state.start and not awaited and self._is_masked  # the split may still change until then
        if not found or is_left_to_round:
            return None
        exposed = {site for exposure in found for site in exposure.sites}
        demanding = sorted(exposed & _demanding(state, sites))
        words = "; ".join(warnings(found))
        if demanding:
            return Objection(f"{words}; {demanding[0]} has policy.same_members", awaited)
        return Objection(words, awaited, unagreed=frozenset(exposed - state.agreed))

    # --- at the start

    def _at_start(self, state: RunState) -> tuple[Sequence[Description], Set[str]]:
        sites = described(state).fitting
        has_floor = active_clients(state, sites) >= state.spec.floor
        return sites, {client for site in sites for client in site.clients} if has_floor else set()

    def outlook(self, state: RunState, absent: Collection[str], outlook: Outlook) -> Outlook:
        """The start does not pause for the sites that it may expose, and does not wait for them if they are off."""
        if not (absent and state.agreed.issuperset(absent) and isinstance(start_of(state).stage, Describe)):
            return outlook
        sites, clients = self._at_start(state)
        if not clients or _demanding(state, sites):
            return outlook
        are_off = state.sites_that_are("silent", "gone").issuperset(absent)
        return replace(outlook, needs_absent=False, is_over=are_off)

    # --- in round 1

    def _in_round(self, state: RunState) -> tuple[Sequence[Description], Set[str]]:
        """An unmasked run has no sum to wait for. Its sites have all agreed to be seen."""
        if not self._is_masked:
            return (), set()
        if self.plan.members:
            return state.descriptions, self.plan.members
        stuck = {task.site for task in state.open.values() if state.notes(task).excuse} & state.paused_for(-inf)
        absent = state.offline_sites() | stuck
        clients = {client for client in _consenting(state) if state.roster.sites[client] not in absent}
        clients |= state.accepted_clients()
        return state.descriptions, clients if len(clients) >= max(state.spec.floor, state.rules.least) else set()

    def demand(self, state: RunState) -> Demand:
        """As long as the updates so far would single a site out, the round needs those of the others."""
        if state.start or state.version or not (self._is_masked and state.other_sums):
            return NO_DEMAND
        accepted = state.accepted_clients()
        if accepted and not self._unagreed(state, state.descriptions, accepted):
            return NO_DEMAND
        consenting = _consenting(state)
        needed = accepted | {client for client in consenting if state.roster.sites[client] not in state.agreed}
        members = consenting if self._unagreed(state, state.descriptions, needed) else needed
        return Demand(members=members, reason=Why.EXPOSURE)

    def keeps_place(self, state: RunState, site: str, until: float, now: float) -> float:
        """Round 1 does not wait for an offline site that it may expose."""
        is_left_out = not state.version and site in state.agreed and state.status(site).is_offline
        return -inf if is_left_out else until

    def asks_again(self, state: RunState, task: OpenTask) -> bool:
        """A site that refuses after its description may change its mind, if a sum without it would expose somebody."""
        if state.version or task.kind == "describe" or task.site in state.agreed or self.plan.members:
            return False
        others = {client for site in state.descriptions if site.site != task.site for client in site.clients}
        has_floor = len(others) >= state.spec.floor
        return self._is_masked and has_floor and bool(self._unagreed(state, state.descriptions, others))

    # --- at any time

    @property
    def _is_masked(self) -> bool:
        return bool(self.plan.experiment.secure_aggregation)

    def _unagreed(self, state: RunState, sites: Sequence[Description], clients: Set[str]) -> list[Exposure]:
        """How a first sum of these clients would newly single out a site without an agreement."""
        if not (clients and state.other_sums):
            return []
        key = frozenset(clients), tuple(site.digests for site in sites), len(state.other_sums)
        if key not in self.found:
            empty = RunSums.before_sums(state.rules.run, self.plan.experiment.model_dump(), has_constants=True)
            record = sum_records.with_sum(empty, self.plan, sites, clients, is_first=True)
            self.found[key] = exposures.unintended(record, state.other_sums)
        agreed = state.agreed - _demanding(state, sites) if state.agreed else state.agreed
        return [exposure for exposure in self.found[key] if not agreed.issuperset(exposure.sites)]


def _consenting(state: RunState) -> set[str]:
    return {client for group in state.rounds for client in owners.consenting_clients(state, group)}


def _lacking_sites(state: RunState, sites: Sequence[Description], clients: Set[str]) -> set[str]:
    """Those that may still come. One that has missed the start cannot be waited for in the rounds."""
    if state.start:
        return set(state.rules.sites).difference(site.site for site in sites)
    return {site for client in _consenting(state) - clients if (site := state.roster.sites[client])}


def _demanding(state: RunState, sites: Sequence[Description]) -> set[str]:
    """The sites with `policy.same_members`. The latest run of a site speaks for it if it has not answered."""
    silent = demanding_sites(state.other_sums).difference(site.site for site in sites)
    return silent | {site.site for site in sites if site.site and site.same_members}
