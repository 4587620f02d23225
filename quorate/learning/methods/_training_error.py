"""Follows how many training images the joint model gets wrong, to lower the learning rate and to end the run.

Adam's steps stay long however small the gradients are. So a gate that has learned would keep jumping from round to
round, and ending it early would cost a point or two. Shorter steps let it come to rest.
"""

from math import sqrt

from quorate.compute.tensors import Tensors
from quorate.learning.method import SOLVER, Client
from quorate.learning.training import Recipe

ERROR = SOLVER + "training_error"
"""A moving average over the versions. It starts at 1, so it is low only after several good rounds."""

FEW_CLASSES = 16
"""With more classes, the average follows more slowly. Their accuracy still rises long after the error has vanished."""

FULL_STEPS_FROM, SHORTEST_STEP = 1 / 3, 0.1
"""The error below which the learning rate falls, and the least share of that rate."""


def followed(client: Client, recipe: Recipe, own_error: float) -> tuple[Recipe, Tensors]:
    """Return the recipe for this round, and the owner's value for the next ERROR.

    An owner whom the model serves badly, such as one that joins late, still takes long steps.
    """
    before = client.incoming[ERROR]
    share = sqrt(min(1.0, max(float(before), own_error) / FULL_STEPS_FROM))
    slowed = recipe.model_copy(update={"lr": recipe.lr * max(SHORTEST_STEP, share)})
    memory = 3 if len(client.setting.classes) > FEW_CLASSES else 2
    return slowed, {ERROR: before + (own_error - before) / memory}
