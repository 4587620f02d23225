"""Rules for masked runs whose workers repeat an owner's constants in every update, as those before 0.31 do.

Two sums that differ in one owner would reveal that owner's constants. So all sums must have the same owners.
"""

from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Setting


def may_repeat(plan: Plan) -> bool:
    """Whether older sites can take part, because every round needs all sites anyway."""
    experiment = plan.experiment
    needs_all = 0 < len(experiment.sites or ()) <= experiment.rounds.floor
    return plan.constants_once and (needs_all or not plan.versions) and not experiment.has_running_sum


def against_older_site(plan: Plan) -> str:
    """Return why the opening round or the masks of this run rule out an older site, with the cure; else empty."""
    if plan.experiment.model.standardise:
        cure = "" if plan.experiment.start_from else ", or set model.standardise: false"
        return f"its worker is too old for model.standardise: upgrade it{cure}"
    if plan.experiment.has_running_sum:
        return 'its worker is too old for secure_aggregation.running_sum: upgrade it, or use defaults: "0.29"'
    if plan.constants_once and not may_repeat(plan):
        cure = ", or set rounds.floor and quorum to the number of sites" if plan.experiment.sites else ""
        return f"its worker is too old to hide its mean feature if an owner misses a round: upgrade it{cure}"
    return ""


def check_owners(plan: Plan, owners: int) -> None:
    """Raise ConfigError if constants are repeated, and a round could do without one of so many owners."""
    repeats = plan.has_masked_constants and not plan.constants_once
    if repeats and plan.versions and owners > plan.experiment.rounds.floor:
        message = "with sites before 0.31, a round without one owner would reveal that owner's mean feature"
        raise ConfigError(message, hint=f"upgrade all sites, or set rounds.floor, quorum and in_flight to {owners}")


def against_late_site(plan: Plan, agreed: Setting) -> str:
    """Return why no site can join any more; empty if one can."""
    if plan.has_masked_constants and plan.versions and not agreed.constants_once:
        return "this run would reveal the mean feature of a late site: upgrade all sites, and start a new run"
    return ""
