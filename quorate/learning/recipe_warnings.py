"""Warns of the parameters of a recipe that have no effect (see `learning.unused_params`)."""

from collections.abc import Iterator

from pydantic import BaseModel

from quorate.learning.training import Recipe
from quorate.learning.unused_params import is_changed, unused

LEAST_DECAY = 1e-4
"""Weight decay that takes less than this share per step takes less than 1 % in a hundred steps."""


def recipe_warnings(params: BaseModel, recipe: Recipe) -> Iterator[str]:
    """params: as the experiment has them. recipe: how owners train in the end."""
    if recipe.optimiser == "sgd":
        yield from unused(params, "betas", "eps", because="owners train with SGD, and only Adam uses it")
    if recipe.optimiser == "adam" and is_changed(params, "optimiser") and not recipe.weight_decay:
        yield "optimiser: adam is the same as adamw here, because weight_decay is 0"
    if recipe.smallest > recipe.batch:
        yield f"smallest is above the batch of {recipe.batch}, so owners skip every batch and learn nothing (lower it)"
    decay = recipe.lr * recipe.weight_decay
    if is_changed(params, "weight_decay") and recipe.optimiser != "adam" and 0 < decay < LEAST_DECAY:
        yield (
            f"weight_decay has next to no effect, because the learning rate is only {recipe.lr:.2g} "
            f"({10 * LEAST_DECAY / recipe.lr:.2g} would shrink the weights by {10 * LEAST_DECAY:.1%} per step)"
        )


def noisy_step_warnings(params: BaseModel) -> Iterator[str]:
    """Of the parameters that would let one image change what another adds to a step."""
    yield from unused(params, "batch", "smallest", because="each noisy step takes all images")
    yield from unused(params, "class_weight", because="noisy steps do not count the classes (choose logistic)")
    if getattr(params, "loss", None) == "contrastive":
        yield from unused(params, "loss", because="noisy steps must not compare images with each other")
