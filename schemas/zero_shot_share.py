"""The shares that a run tries for `model.zero_shot_for_visitors`, and when it does without that key."""

from quorate.schemas.experiment import Experiment, with_values

UNMIXED = "unmixed_accuracy"
"""The metric of a held-out owner for its model without zero-shot. Its worker cannot know which share will count."""

ACCURACIES = (UNMIXED, "third_mixed_accuracy", "two_thirds_mixed_accuracy", "accuracy")
"""Its metric for each of the `shares`."""
STEPS = len(ACCURACIES)

LEAST_SKILL = 0.1
"""How much of the way from chance to no errors zero-shot must go. Below that it only adds a bias to the logits."""


def shares(asked: float) -> list[float]:
    """The shares from which a run chooses, from none up to that of the experiment."""
    return [*(round(asked * step / (STEPS - 1), 3) for step in range(STEPS - 1)), asked]


def has_skill(balanced_accuracy: float, classes: int) -> bool:
    """Whether zero-shot with this score is worth mixing in."""
    return balanced_accuracy >= 1 / classes + LEAST_SKILL * (1 - 1 / classes)


def unmixed(experiment: Experiment) -> Experiment:
    """The experiment without the key."""
    return with_values(experiment, {"model.zero_shot_for_visitors": 0.0})


def may_unmix(experiment: Experiment) -> bool:
    """Whether it has the key, and can keep it from its sites. An evaluation would then score another model."""
    return bool(experiment.model.zero_shot_for_visitors) and not experiment.evaluate.all_images
