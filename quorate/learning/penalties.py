"""The unit in which methods measure their penalties.

A penalty in the loss moves a model by the learning rate times its gradient. The linear head's learning rate is
2 / scale^2, or 0.00015 with SigLIP, so the strengths that papers suggest do next to nothing there. In the unit `step`,
a strength has the same effect at any learning rate.
"""

import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

import torch
from torch import nn

Unit = Literal["step", "weights"]

USUAL_LR = 0.01
"""The learning rate for which papers give the strengths of their penalties."""


@dataclass(frozen=True)
class Proximal:
    """The penalty strength / 2 |w - anchor|^2 on a model's parameters w. anchor: a tensor for each of them.

    In the unit `weights` it is added to the loss. In the unit `step` the distance to the anchor is divided by
    1 + strength after each step. For SGD that is the proximal gradient method with strength / lr. It works with any
    optimiser, and never overshoots.
    """

    anchor: Sequence[torch.Tensor]
    strength: float
    unit: Unit

    def __call__(self, model: nn.Module) -> torch.Tensor:
        """The term of the loss."""
        if self.unit == "step":
            return self.anchor[0].new_zeros(())
        moved = [(p - w).square().sum() for p, w in zip(model.parameters(), self.anchor, strict=True)]
        return self.strength / 2 * torch.stack(moved).sum()

    @torch.no_grad()
    def after_step(self, parameters: Iterable[torch.Tensor]) -> None:
        """Move the parameters towards the anchor. They may be those of several owners, stacked."""
        if self.unit == "step":
            for p, w in zip(parameters, self.anchor, strict=True):
                p.lerp_(w, self.strength / (1 + self.strength))


def unit_length(unit: Unit, lr: float) -> float:
    """The distance between weights that counts as 1, for any other penalty of plain SGD with this learning rate.

    Measured in this length, the weights are trained at USUAL_LR.
    """
    return math.sqrt(lr / USUAL_LR) if unit == "step" else 1.0
