"""The sums of `logistic` in 48 bits per number, on a scale that follows from the owners' numbers of images.

The key holder adds 32-bit words, and drops their carries. So an owner sends each integer twice: modulo 2**32, and
rounded to a coarse unit in 16 bits. The coarse sum misses the true one by less than 2**31, so both together tell it.

The coarse sum can show each owner's mean feature, so this is only for runs that cannot use `wide`.
"""

from collections.abc import Collection, Iterator
from dataclasses import dataclass
from math import sqrt

import numpy as np
import torch

from quorate.compute.tensors import Tensors, unflatten
from quorate.learning.privacy.fixed_point import Words
from quorate.schemas.errors import CodecError, MaskRefused
from quorate.schemas.privacy import MAX_SUMMANDS, Packing

PER_IMAGE = 2.0**14
"""How far one image may move a number. Features have length 1, so that is about the largest target logit."""

ONCE_PER_IMAGE = 16.0
"""The same for moments and counts. The true bound is 1, and the rest leaves room for images that are added."""

MAX_ERROR = 2.0**-24
"""The rounding error of a sum, per image in it, that packing may cause: what float32 does to a number near 1."""

CHUNK = 2**15
"""Numbers that are converted at a time, so that their copies stay in the processor's cache."""


def words_for(numbers: int) -> int:
    """Return how many 32-bit words so many numbers take."""
    return numbers + (numbers + 1) // 2


def packing_for(images: Collection[int], fewest: int, max_value: float, once: tuple[str, ...]) -> Packing | None:
    """Return the packing for owners of so many images, or None if a sum of the `fewest` smallest would be imprecise.

    max_value: as in `secure_aggregation`. A value above the default raises the bounds.
    """
    if not 0 < len(images) <= MAX_SUMMANDS:
        return None
    packing = Packing(owners=len(images), images=max(images) * max(1.0, max_value / 8), once=once)
    smallest = sorted(images)[:fewest]
    error = Packer(packing).step("") * sqrt(len(smallest) / 12)  # a uniform error has the variance step^2 / 12
    return packing if error <= MAX_ERROR * sum(smallest) else None


def check_packing(packing: Packing, images: int, once: tuple[str, ...]) -> None:
    """Raise CodecError unless the scale suits an owner of so many images. once: as in the method's traits.

    This uses only public numbers. With a finer scale, whether the update fits would tell of its values.
    """
    if set(packing.once) != set(once) or ONCE_PER_IMAGE * packing.images < images:
        raise CodecError(f"the scale of the masked sums does not suit {images:,} images", hint="start a new run")


@dataclass(frozen=True)
class Packer:
    """Turns an update into words, and the sum of such words into the sum of the updates."""

    packing: Packing

    @property
    def coarse_unit(self) -> int:
        """In steps. Each owner rounds by at most half of it."""
        return 2**32 // (self.packing.owners + 1)

    @property
    def most_steps(self) -> int:
        """The largest integer of one owner, with which the coarse sum still fits into 16 bits."""
        return (2**15 - 1) // self.packing.owners * self.coarse_unit

    def step(self, name: str) -> float:
        """Return what the integer 1 stands for in a tensor."""
        return (ONCE_PER_IMAGE if name in self.packing.once else PER_IMAGE) * self.packing.images / self.most_steps

    def words(self, update: Tensors, owed: Tensors) -> tuple[Words, Tensors]:
        """Return the words, and what rounding has left out of them. Raises CodecError if a number is too large.

        owed: what it has left out of the previous update. That is sent now, so rounding errors do not add up.
        """
        count = sum(t.numel() for t in update.values())
        words, coarse = np.empty(words_for(count), dtype=np.int32), np.zeros(count + count % 2, dtype=np.int16)
        left = {name: torch.empty(t.shape) for name, t in update.items() if name not in self.packing.once}
        numbers = {name: (t + owed[name].double() if name in owed else t).reshape(-1) for name, t in update.items()}
        for name, own, place in _chunks(update):
            exact = numbers[name][own].double().numpy() / self.step(name)
            steps = np.rint(exact)
            if max(steps.max(), -steps.min()) > self.most_steps:
                hint = "raise secure_aggregation.max_value in a new run"
                raise CodecError(f"the update has a value above {self.most_steps * self.step(name):g}", hint=hint)
            words[place], coarse[place] = steps.astype(np.int64), np.rint(steps / self.coarse_unit)
            if name in left:
                left[name].view(-1).numpy()[own] = (exact - steps) * self.step(name)
        words[count:] = coarse[::2] + (coarse[1::2].astype(np.int32) << 16)
        return words, {name: t.bfloat16() for name, t in left.items()}

    def total(self, words: Words, form: Tensors) -> Tensors:
        """Return the sum in float64. Raises MaskRefused if these words cannot be a sum of updates."""
        count = sum(t.numel() for t in form.values())
        total, coarse = np.empty(count), np.empty(count + count % 2, dtype=np.int16)
        coarse[::2] = words[count:]
        coarse[1::2] = (words[count:] - coarse[::2]) >> 16
        for name, _, place in _chunks(form):
            near = coarse[place].astype(np.int64) * self.coarse_unit
            rest = (words[place] - near).astype(np.int32)
            if 2 * max(int(rest.max()), -int(rest.min())) > self.packing.owners * self.coarse_unit:
                raise MaskRefused("the parts of the sum do not fit together, so one of the masked updates is not valid")
            total[place] = (near + rest) * self.step(name)
        return unflatten(torch.from_numpy(total), form)


def _chunks(form: Tensors) -> Iterator[tuple[str, slice, slice]]:
    """Yield the name of a tensor, some of its numbers, and their place among all numbers."""
    first = 0
    for name in sorted(form):
        count = form[name].numel()
        for start in range(0, count, CHUNK):
            end = min(start + CHUNK, count)
            yield name, slice(start, end), slice(first + start, first + end)
        first += count
