"""When a run does without `model.zero_shot_for_visitors`: for some methods, older sites and meaningless class names."""

from quorate.schemas.experiment import Experiment

UNMIXED = "unmixed_accuracy"
"""The metric of a held-out owner for its model without zero-shot. Its worker cannot know which of the two counts."""

LEAST_SKILL = 0.1
"""How much of the way from chance to no errors zero-shot must go. Below that it only adds a bias to the logits."""


def has_skill(balanced_accuracy: float, classes: int) -> bool:
    """Whether zero-shot with this score is worth mixing in."""
    return balanced_accuracy >= 1 / classes + LEAST_SKILL * (1 - 1 / classes)


def unmixed(experiment: Experiment) -> Experiment:
    """The experiment without the key."""
    return experiment.model_copy(update={"model": experiment.model.model_copy(update={"zero_shot_for_visitors": 0.0})})


def may_unmix(experiment: Experiment) -> bool:
    """Whether it has the key, and can keep it from its sites. An evaluation would then score another model."""
    return bool(experiment.model.zero_shot_for_visitors) and not experiment.evaluate.all_images
