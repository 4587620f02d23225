"""Decides which images are unfamiliar, and of which a model is unsure.

`predict`, Python, the server, the export and ONNX all run this one module.
"""

import math

import torch
from torch import nn

from quorate.learning.inference._familiar import Distance
from quorate.schemas.scores._doubt import Doubt


class Flags(nn.Module):
    """names: the flags that this model has, in the order of its results."""

    def __init__(self, doubt: Doubt | None, distance: Distance | None) -> None:
        super().__init__()
        doubt = doubt or Doubt()
        self.has_outline = distance is not None
        self.distance = None if doubt.unfamiliar_from is None else distance
        self.unfamiliar_from = doubt.unfamiliar_from
        margin = doubt.least_margin
        self.closest = None if margin is None else math.exp(-margin / doubt.temperature)
        """The answer is unsure if the second probability is at least this share of the first."""
        has = {"unfamiliar": self.distance is not None, "unsure": self.closest is not None}
        self.names = tuple(name for name in has if has[name])

    def forward(self, x: torch.Tensor, probabilities: torch.Tensor) -> dict[str, torch.Tensor]:
        """The input (B, ...) and the output (B, K) of the adapter -> each flag by name, bool (B,)."""
        flags = {}
        if self.distance is not None:
            x = x.half().float()  # as in the run
            flags["unfamiliar"] = (self.distance(x) >= self.unfamiliar_from) | self.distance.is_blank(x)
        if self.closest is not None:
            first, second = probabilities.topk(2, dim=1).values.unbind(dim=1)
            flags["unsure"] = ~(second < self.closest * first)  # also if they are not numbers
        return flags
