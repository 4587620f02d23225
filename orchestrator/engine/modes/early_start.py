"""The rounds begin without a site that is still encoding its images, which then joins later (docs/rounds.md).

Most methods simply take a late owner in. Some need every owner in round 1, because they sum moments only there, and
FedCLIP ends better that way. With `rounds.restart`, their ready sites train an early model, and the training starts
anew when the others have joined.

A masked run never begins without a site that is encoding (docs/masked-rounds.md).
"""

from collections.abc import Collection
from dataclasses import dataclass

from quorate.orchestrator.engine.core.actions import Action, Actions
from quorate.orchestrator.engine.core.decide import course
from quorate.orchestrator.engine.core.facts import Encoded, RestartPlanned
from quorate.orchestrator.engine.core.mode import NO_DEMAND, Demand, Mode
from quorate.orchestrator.engine.core.start import start_of
from quorate.orchestrator.engine.core.state import RunState
from quorate.orchestrator.engine.core.stragglers import joining_sites
from quorate.orchestrator.engine.modes import Setup
from quorate.protection.label_rules import against_late_site
from quorate.schemas.decisions import Closed
from quorate.schemas.run_records import Restart


def modes(setup: Setup) -> list[Mode]:
    """Only sites can be late."""
    return [EarlyStart()] if setup.plan.experiment.sites else []


@dataclass(frozen=True)
class EarlyStart(Mode):
    """Defers slow sites at the start, and starts the training anew for them if the experiment says so."""

    def may_begin_without(self, state: RunState, encoding: Collection[str | None]) -> bool:
        """The other sites must be a quorum, and these must be able to join later without loss."""
        start = start_of(state)
        ready = [description for description in state.descriptions if description.site not in encoding]
        late = [description for description in state.descriptions if description.site in encoding]
        owners = sum(split.weight > 0 for description in ready for split in description.clients.values())
        has_quorum = owners >= max(state.spec.floor, state.rules.least, state.spec.quorum - len(start.absent))
        if None in encoding or not has_quorum or state.rules.policy.start_waits or start.agreed is None:
            return False
        if any(mode.against_site(state, description) for mode in state.rules.modes for description in late):
            return False
        return not any(against_late_site(start.agreed, ready, description) for description in late)

    def after(self, state: RunState, action: Action) -> Actions:
        """Plan the restart of a run that begins without some sites."""
        if not (isinstance(action, Encoded) and state.rules.limits.may_restart):
            return ()
        late = tuple(sorted({*action.deferred, *start_of(state).absent}))
        return [RestartPlanned(Restart(sites=late, server=action.server))] if late else ()

    def demand(self, state: RunState) -> Demand:
        """A late site does not train the early model."""
        if not (late := _late_sites(state)):
            return NO_DEMAND
        return Demand(excluded={client for client, site in state.roster.sites.items() if site in late})

    def reserve(self, state: RunState, versions_left: range) -> range:
        """A restart brings its own versions, so the early model may use all, and the run holds when none is left."""
        return range(1) if _late_sites(state) and joining_sites(state) else versions_left

    def decide(self, state: RunState, now: float) -> Actions:
        """Start anew when a late site has joined, and no other one will."""
        late = _late_sites(state)
        if not late or joining_sites(state) or state.joined_sites().isdisjoint(late):
            return ()
        anew = Closed(version=state.version, counted=(), without=(), starts_anew=True)
        if state.is_on_hold:
            return [course.go_on(state), anew]
        return () if state.stop else [anew]


def _late_sites(state: RunState) -> tuple[str, ...]:
    """The sites that version 0 went on without, as long as the others train their early model."""
    return state.restart.sites if state.restart and not state.first_version else ()
