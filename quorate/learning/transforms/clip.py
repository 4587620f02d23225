"""Clipping, which limits the influence of a single client."""

import torch
from pydantic import PositiveFloat

from quorate.compute.tensors import Tensors
from quorate.learning.pipeline import Transform
from quorate.schemas.base import Frozen


class Clip(Transform):
    """Scale the update down if its L2 norm, over all tensors together, exceeds `norm`. Its direction stays the same."""

    class Params(Frozen):
        """norm: the largest L2 norm of an update."""

        norm: PositiveFloat

    def __init__(self, params: Params) -> None:
        self.norm = params.norm

    def on_client(self, tensors: Tensors, kept: Tensors, generator: torch.Generator) -> tuple[Tensors, Tensors]:
        """The update, scaled down if necessary. The norm is computed in float64."""
        total = sum(float(t.double().square().sum()) for t in tensors.values()) ** 0.5
        factor = min(1.0, self.norm / total) if total > 0 else 1.0
        return {name: t * factor for name, t in tensors.items()}, {}
