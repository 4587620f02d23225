"""Finds a pattern in the last bits of the integers that owners mask, without the help of the product's guard."""

from collections import defaultdict
from dataclasses import dataclass
from functools import partial
from math import ceil, log2, sqrt

import numpy as np
import pytest

from quorate.learning.linear import admm
from quorate.protection.kinds.masks import ExactSums
from quorate.protection.kinds.noise_per_owner import MaskedClippedUpdates
from quorate.protection.kinds.shared_noise import MaskedNoisySums
from quorate.protection.masked import MaskedSums
from quorate.protection.steps import clipping, coarse_plugins, last_bits
from quorate.protection.steps.share import STAMP
from quorate.schemas.privacy import LEVELS

SIGMAS = 6
PROTECT = {kind: kind.protect for kind in (ExactSums, MaskedClippedUpdates, MaskedNoisySums)}


@dataclass(frozen=True)
class Masked:
    """One tensor of one update. integers: those under the mask, without repeated numbers and whole ones."""

    name: str
    base: int
    bits: int
    step: float
    images: int
    integers: np.ndarray


def phases(integers, unit):
    """1 for a number on a grid of 2 to 4 steps, and 0 on average without a pattern. Any coarser grid is a part of it.

    The second array has only the numbers that float32 would put on that grid, which may be few.
    """
    grid = 2.0 ** ceil(log2(2 * unit))
    values = np.unique(integers) * unit
    cosines = np.cos(2 * np.pi * (values / grid % 1))
    return cosines, cosines[np.abs(values) >= grid * 2**23]


def patterned(tensors):
    """The names of the tensors with a pattern: in the integers, in the numbers, or in the sums behind means."""
    pooled = defaultdict(list)
    for tensor in tensors:
        for view, unit in enumerate((1.0, tensor.step, tensor.step * tensor.images)):
            for subset, cosines in enumerate(phases(tensor.integers, unit)):
                pooled[tensor.name, view, subset].extend(cosines)
    return {name for (name, *_), cosines in pooled.items() if abs(sum(cosines)) > SIGMAS * sqrt(len(cosines))}


def integers_of(mechanism, job, outgoing):
    """What the mechanism puts under its mask."""
    seen = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MaskedSums, "mask", lambda _, job, owner, ints, *more: seen.append(ints.astype(np.int64)) or {})
        PROTECT[type(mechanism)](mechanism, job, outgoing)
    return seen[0]


def masked_tensors(mechanism, job, outgoing):
    """The same for each tensor."""
    update = outgoing.update.tensors
    bits, step_of, extra = _grid(mechanism, job, outgoing)
    found = []
    for name, integers in _by_name(update, extra, integers_of(mechanism, job, outgoing)):
        numbers, places = np.unique(update[name].double().numpy(), return_index=True)
        places = places[(numbers != numbers.round()) & ~_is_exact_sum(name, update[name], places)]
        found.append(Masked(name, job.task.base, bits, step_of(name), outgoing.images, integers[places]))
    return found


def _grid(mechanism, job, outgoing):
    """The width of the integers, their step for each tensor, and the names of the single numbers that are added."""
    if isinstance(mechanism, MaskedClippedUpdates):
        return 32, lambda _: mechanism.step(job.instructions), [clipping.UNCLIPPED] if mechanism.adaptive else []
    if isinstance(mechanism, MaskedNoisySums):
        return 32, lambda _: mechanism.max_value(job.instructions.noise_multiplier) / LEVELS, []
    scale = mechanism.scale(outgoing.update.tensors, job.instructions.weight_unit)
    share = mechanism.share(job, outgoing)
    return 64 if scale else 32, partial(mechanism.step, scale, share), [STAMP] if share else []


def _is_exact_sum(name, tensor, places):
    """The last column of ADMM's products only adds targets. Its total has the same bits however images are divided."""
    width = tensor.shape[-1] if tensor.dim() else 1
    return name.endswith(admm.PRODUCTS) & (tensor.dim() == 3) & (places % width == width - 1)


def _by_name(update, extra, integers):
    sizes = {name: tensor.numel() for name, tensor in update.items()} | dict.fromkeys(extra, 1)
    for name in sorted(sizes):
        own, integers = np.split(integers, [sizes[name]])
        if name in update:
            yield name, own
    assert not len(integers)


def unguarded_tensors(mechanism, job, outgoing):
    """What it would put there without the guard."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(last_bits, "filled", lambda update, *_: (update, []))
        return masked_tensors(mechanism, job, outgoing)


class Recorder:
    """Collects the masked tensors of all updates of a run, as they are and as they would be without the guard."""

    def __init__(self, monkeypatch):
        self.guarded, self.unguarded = [], []

        def record(mechanism, job, outgoing):
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(coarse_plugins, "warn", lambda *_: None)
                self.guarded += masked_tensors(mechanism, job, outgoing)
                self.unguarded += unguarded_tensors(mechanism, job, outgoing)
            return PROTECT[type(mechanism)](mechanism, job, outgoing)

        for kind in PROTECT:
            monkeypatch.setattr(kind, "protect", record)

    def names(self, bits, base=0):
        """The tensors that have more than counts and zeros in the updates of this width and version."""
        return {t.name for t in self.guarded if (t.bits, t.base) == (bits, base) and t.integers.any()}
