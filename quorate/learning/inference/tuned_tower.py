"""The parts of a model that has changed the weights of the image tower, as other libraries need them."""

from dataclasses import dataclass

import torch
from torch import nn

from quorate.compute.device import CPU
from quorate.learning.adapters._factored_weight import FactoredWeight
from quorate.learning.adapters._image_tower import TowerModel
from quorate.learning.adapters.linear import LinearHead
from quorate.learning.readout import Cosine


@dataclass(frozen=True)
class TunedTower:
    """tower: with the changes merged, on the CPU.

    factors: by the name of each matrix that has a low-rank change, up (out, r) and down (r, in), whose product that is.
    head: the weight (K, D) and the bias (K) that turn a feature of length 1 into logits; None if nothing linear does.
    """

    tower: nn.Module
    factors: dict[str, tuple[torch.Tensor, torch.Tensor]]
    head: tuple[torch.Tensor, torch.Tensor] | None

    @classmethod
    @torch.no_grad()
    def of(cls, trained: nn.Module, settled: nn.Module) -> "TunedTower | None":
        """None for any other model. settled: the result of its `settled`."""
        if not (isinstance(trained, TowerModel) and isinstance(settled, nn.Sequential)):
            return None
        changed = trained.trained_weights(CPU).items()
        factors = {name: (w.up.cpu(), w.down.cpu()) for name, w in changed if isinstance(w, FactoredWeight)}
        return cls(settled[0], factors, _head(trained.readout))


def _head(readout: nn.Module) -> tuple[torch.Tensor, torch.Tensor] | None:
    if isinstance(readout, Cosine):
        return readout.scale * readout.texts.cpu(), torch.zeros(len(readout.texts))
    if isinstance(readout, LinearHead):
        return readout.scale * readout.weight.cpu(), readout.scale * readout.bias.cpu()
    return None
