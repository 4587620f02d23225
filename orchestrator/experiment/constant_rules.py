"""Rules for the constants in masked sums. Two sums that differ in one owner would reveal that owner's constants."""

from quorate.orchestrator.experiment import starting_model
from quorate.orchestrator.experiment.plan import Plan
from quorate.schemas.presets import has_narrow_preset


def sums_constants(plan: Plan) -> bool:
    """Whether the coordinator sees constants in round 1. Any unmasked update counts as one. Raises ConfigError.

    A method that only standardises its features keeps the moments of the model that it starts from.
    """
    experiment, traits = plan.experiment, plan.method.traits
    if not experiment.secure_aggregation or traits.once or traits.probes:
        return True
    if not (traits.has_constants and experiment.start_from):
        return traits.has_constants
    earlier = starting_model.read(experiment.start_from).facts
    lacks_inner_blocks = experiment.model.inner_blocks and not earlier.inner_blocks
    return lacks_inner_blocks or not (earlier.standardised or has_narrow_preset(earlier.method.params))


def weights_by_images(plan: Plan) -> bool:
    """Whether an owner counts in a sum by its training images, and not as one."""
    return plan.method.traits.incremental or (plan.uses_weights and not plan.method.weights_owners_equally)
