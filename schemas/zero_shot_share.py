"""Experiments without `model.zero_shot_for_visitors`, for methods and older sites that cannot use that key."""

from quorate.schemas.experiment import Experiment


def unmixed(experiment: Experiment) -> Experiment:
    """The experiment without the key."""
    return experiment.model_copy(update={"model": experiment.model.model_copy(update={"zero_shot_for_visitors": 0.0})})


def may_unmix(experiment: Experiment) -> bool:
    """Whether it has the key, and can keep it from its sites. An evaluation would then score another model."""
    return bool(experiment.model.zero_shot_for_visitors) and not experiment.evaluate.all_images
