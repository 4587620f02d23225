"""Warns of masked sums whose parts have so few possible values that only one choice of them gives the total.

Adam's first step moves each number by the learning rate, up or down. If the owners have different weights, the total
tells who went which way. Equal weights leave only the number of owners that went up. Class shares have the opposite
need: weighted by images they add up to plain counts, but with equal weights each owner keeps its own denominator.

Three owners with 29 to 56 images trained FedCLIP's gate on `small`. After 1, 2 and 3 steps, the sum gave 98 to 99 %,
79 to 92 % and 70 to 89 % of an owner's signs. The sign of the sum alone gave 69 to 89 %. (One seed, CPU.)
"""

from collections.abc import Iterator, Mapping

from quorate.infra.terminal.formatting import listed
from quorate.orchestrator.experiment.label_rules import MOST_NAMED
from quorate.orchestrator.experiment.plan import Plan

ENOUGH_STEPS = 3
"""After so many steps of Adam, the sizes of the weights tell little more than the sign of the sum does."""


def step_warnings(plan: Plan, images: Mapping[str, int]) -> Iterator[str]:
    """Name the owners with too few steps of Adam, if a sum can consist of them. images: of each owner that trains."""
    experiment = plan.experiment
    method = plan.method.unwrapped
    if not (plan.versions and experiment.has_running_sum) or plan.method.weights_owners_equally:
        return
    exposed = [owner for owner in sorted(images) if 0 < method.adam_steps(experiment, images[owner]) < ENOUGH_STEPS]
    if len(exposed) < min(experiment.rounds.floor, len(images)) or len({images[owner] for owner in exposed}) < 2:
        return
    cure = f"set method.params.epochs: {ENOUGH_STEPS}"
    yield (
        f"the masked sums can show the updates of {listed(exposed, MOST_NAMED)}: these owners take only one or two "
        f"steps of Adam in a round, and their different weights tell the steps apart ({cure})"
    )


def class_share_warnings(plan: Plan) -> Iterator[str]:
    """Warn if round 1 adds the owners' class shares with equal weights."""
    experiment = plan.experiment
    if plan.versions and plan.method.traits.probes and experiment.secure_aggregation and not experiment.has_running_sum:
        yield (
            "the first masked sum can show each owner's number of images per class, because it adds their class "
            "shares with equal weights (set secure_aggregation.running_sum: true)"
        )
