"""What a run can tell of its size once it has version 0, and before its sites encode their images."""

from collections.abc import Iterable

from quorate.learning.footprint import works_on_features
from quorate.learning.method import State
from quorate.orchestrator.experiment.capacity import too_large_to_unmask
from quorate.orchestrator.experiment.estimate import Shapes, estimate, tower_at_sites
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.messages import Description


def checked_estimate(plan: Plan, state: State, descriptions: Iterable[Description], key_holder: str) -> str:
    """The estimate of a run with sites in one line; empty if there is none. `quorate check` has that of a simulation.

    Raises ConfigError if the key holder at this URL does not take the updates.
    """
    if not (plan.versions and (plan.experiment.sites or plan.experiment.secure_aggregation)):
        return ""
    shapes = Shapes.of(plan.method, state)
    if problem := too_large_to_unmask(plan, shapes, key_holder):
        raise problem
    if not (plan.experiment.sites and (works_on_features(plan.method) or plan.method.traits.probes)):
        return ""
    machines = [list((site.clients | site.held_out).values()) for site in descriptions]
    if any(split.uncounted for machine in machines for split in machine):
        return ""
    try:
        return estimate(plan, shapes, tower_at_sites(plan, state), machines).line(plan)
    except Exception:  # a plugin's codec may not take the made-up update, and must run without an estimate
        return ""
