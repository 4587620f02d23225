"""Updates with one 64-bit integer per number, for sums that need more range or precision than 32 bits have.

The masks are added modulo 2**64. So the unmasked sum is the total of the integers, and no carry shows how the owners
have divided it. Its last bits still do if the numbers are coarser than the step (see `last_bits`).

The scale follows from the experiment, and suits owners of one image as well as those of a million.
"""

from dataclasses import dataclass

import numpy as np
import torch
from numpy.typing import NDArray

from quorate.compute.tensors import Tensors, unflatten
from quorate.learning.method import ONCE
from quorate.protection.steps.masks import Summand
from quorate.schemas.errors import CodecError, MaskRefused
from quorate.schemas.privacy import LEVELS, WIDTH, SecureAggregation

Integers = NDArray[np.int64]

WIDE_LEVELS = 2**52
"""The integer for the largest value of an owner. It is exact in float64, and a sum of MAX_SUMMANDS fits."""

LARGEST_CONSTANT = 2.0**15
"""Constants are means of features. Their variances are small differences, so they get the finest step."""

LARGEST_MOMENT = 2.0**23
"""For the counts and moments of an incremental method, to which an image adds at most 1."""

LARGEST_CHANGE = 2.0**28
"""For its other sums, to which an image adds about a logit. The step is that of float32 just below 1."""


def is_wide(name: str, *, incremental: bool) -> bool:
    """Whether 32 bits are too few for the masked numbers of this tensor. incremental: the method's trait."""
    return incremental or name.startswith(ONCE)


def width_mark() -> Tensors:
    """Return the server tensor of a version whose updates have integers of 64 bits."""
    return {WIDTH: torch.tensor(64.0)}


@dataclass(frozen=True)
class WideScale:
    """Turns an update into integers, and their sum into that of the updates.

    max_value: as in `secure_aggregation`. Above its default, it raises the bounds of wide tensors. The other tensors
    keep the step that they have in 32 bits, so a running sum can go on in those.
    incremental, once: the method's traits. weight_unit: of a running sum. All four are sealed with the seed.
    """

    max_value: float
    incremental: bool = False
    once: tuple[str, ...] = ()
    weight_unit: float | None = None

    def largest(self, name: str) -> float:
        """Return the largest absolute value that an owner may have in a tensor."""
        growth = max(1.0, self.max_value / SecureAggregation().max_value)
        if self.incremental:
            return growth * (LARGEST_MOMENT if name in self.once else LARGEST_CHANGE)
        return growth * LARGEST_CONSTANT if name.startswith(ONCE) else self.max_value

    def step(self, name: str) -> float:
        """Return what the integer 1 stands for in a tensor."""
        return self.largest(name) / (WIDE_LEVELS if is_wide(name, incremental=self.incremental) else LEVELS)

    def check(self, update: Tensors) -> None:
        """Raise CodecError if a number is too large."""
        for name, tensor in update.items():
            if (tensor.abs() > self.largest(name)).any():
                hint = "raise secure_aggregation.max_value in a new run"
                raise CodecError(f"the update has a value above {self.largest(name):g}", hint=hint)

    def integers(self, update: Tensors, owed: Tensors) -> tuple[Integers, Tensors]:
        """Return the nearest integers, and what they leave out of the changes of an incremental method.

        owed: what they have left out of the previous update. That is sent now, so rounding errors do not add up.
        """
        vector = torch.empty(sum(t.numel() for t in update.values()), dtype=torch.int64)
        left: Tensors = {}
        for name, place in unflatten(vector, update).items():
            exact = (update[name].double() + owed.get(name, 0.0)).div_(self.step(name))
            place.copy_(exact.round())
            if self.incremental and name not in self.once:
                left[name] = exact.sub_(place).mul_(self.step(name)).bfloat16().contiguous()
        return vector.numpy(), left

    def total(self, integers: Summand, form: Tensors, bound: float) -> Tensors:
        """Return the sum in float64. Raises MaskRefused if it is above `bound` times an owner's largest value."""
        total = unflatten(torch.from_numpy(integers).double(), form)
        for name, tensor in total.items():
            tensor.mul_(self.step(name))
            if (tensor.abs() > 1.001 * bound * self.largest(name)).any():
                raise MaskRefused("the sum is too large, so one of the masked updates is not valid")
        return total
