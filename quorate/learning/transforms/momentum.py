"""Client momentum: the average of a client's updates."""

import torch
from pydantic import Field

from quorate.compute.tensors import Tensors
from quorate.learning.pipeline import Transform
from quorate.schemas.base import Frozen


class Momentum(Transform):
    """Average the update with the owner's earlier ones: m <- beta m + (1 - beta) update, and m is sent.

    m starts as the first update and stays with the owner. Use it with `centered_clipping`: the updates of honest
    owners vary less from version to version, so a hostile owner cannot hide small pushes in the same direction among
    them. See Karimireddy, He, Jaggi, Learning from History for Byzantine Robust Optimization, arXiv 2012.10333, which
    averages gradients instead of updates.
    """

    when = (
        "With `centered_clipping`, in long runs whose owners are asked nearly every version and train on few batches. "
        "It costs accuracy in short runs (docs/benchmarks.md)."
    )
    costs = "Private state as large as the model for each owner. m becomes outdated while its owner is not selected."
    sends = "As many bytes as without it."
    remembers = True
    """Earlier updates are part of what is sent, so it is no longer the difference between two models."""

    class Params(Frozen):
        """beta: the share of the earlier updates."""

        beta: float = Field(default=0.9, ge=0, lt=1)

    def __init__(self, params: Params) -> None:
        self.beta = params.beta

    def on_client(self, tensors: Tensors, kept: Tensors, generator: torch.Generator) -> tuple[Tensors, Tensors]:
        """The new average, which is both sent and kept."""
        mean = {k: self.beta * kept[k] + (1 - self.beta) * t if k in kept else t for k, t in tensors.items()}
        return mean, mean
