"""Lets a run go on within seconds when a site dies, and keeps that site's place for one deadline.

The others train until the model has settled, or until only the versions are left that the absent site would need. The
run is then *on hold*: it scores and delivers its current version as if that were the last. When the site returns or
its time is over, the run goes on, or ends for good.
"""

from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.experiment.plan import Plan


def goes_on_at_once(plan: Plan) -> bool:
    """Whether the run works like this. If its rounds wait for a slow site, they wait a deadline for a dead one."""
    experiment, rounds = plan.experiment, plan.experiment.rounds
    if not (experiment.sites and plan.versions > 1 and experiment.has_defaults_of("0.31")):
        return False
    tolerates_stragglers = rounds.waits_for_slow_sites and rounds.max_staleness > 0
    return tolerates_stragglers and not (experiment.may_end_anywhere or plan.method.traits.groups)


def needs_other_versions(state: RunState) -> bool:
    """Whether the remaining versions are kept for an expected site: `min_updates` of them, but at most half of all."""
    reserve = min(state.spec.min_updates, state.spec.versions // 2)
    return bool(state.expected) and state.spec.versions - state.version <= reserve
