"""An owner's share of a running sum, which is its latest update times its weight (`engine.effects.running_sum`)."""

from dataclasses import dataclass

import torch

from quorate.compute.tensors import Tensors
from quorate.learning.method import ONCE

REPLACES = "replaces_share"
"""The metric of an update that also takes the owner's previous share out of the sum."""

STAMP = "running_sum.stamp"
"""One more number of each share. Its total shows whether the sum holds exactly the shares that it should."""


def stamp(base: int) -> int:
    """Return that number for an update of this version."""
    return base % 1000 + 1


@dataclass(frozen=True)
class Share:
    """factor: the owner's relative weight. replaces: the sum holds the owner's previous share."""

    base: int
    factor: float
    replaces: bool

    def change(self, update: Tensors, previous: Tensors, step: float) -> tuple[Tensors, Tensors]:
        """Return what to add to the sum, and the share to keep.

        A share counts whole steps of the masked numbers, so replacing it leaves no rounding error in the sum.
        """
        weighted = {name: self.factor * tensor.double() for name, tensor in update.items()}
        share = {name: (t / step).round().int() for name, t in weighted.items() if not name.startswith(ONCE)}
        share[STAMP] = torch.tensor([stamp(self.base)], dtype=torch.int32)
        changes = {name: t - previous[name] if self.replaces else t for name, t in share.items()}
        return weighted | {name: step * t.double() for name, t in changes.items()}, share
