"""Finds a pattern in the last bits of the integers that owners mask, without the help of the product's guard."""

from collections import defaultdict
from dataclasses import dataclass, replace
from math import ceil, log2, sqrt

import numpy as np
import pytest
import torch

from quorate.learning.linear import admm
from quorate.learning.privacy import clipping, last_bits
from quorate.learning.privacy.share import STAMP
from quorate.workers.execution.client_tasks import ClientTask
from quorate.workers.privacy.protected_update import Protect

SIGMAS = 6
ON_CLIENT = Protect.on_client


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


def integers_of(protect, update, kept):
    """What `protect` puts under its mask."""
    seen = []
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Protect, "_masked", lambda _, integers, *__: seen.append(integers.astype(np.int64)) or {})
        ON_CLIENT(protect, update, kept, torch.Generator())
    return seen[0]


def masked_tensors(protect, update, kept, images=1):
    """The same for each tensor."""
    scale = protect.scale(update)
    found = []
    for name, integers in _by_name(protect, update, integers_of(protect, update, kept)):
        numbers, places = np.unique(update[name].double().numpy(), return_index=True)
        places = places[(numbers != numbers.round()) & ~_is_exact_sum(name, update[name], places)]
        step = protect.step(scale, name)
        found.append(Masked(name, protect.task.base, 64 if scale else 32, step, images, integers[places]))
    return found


def _is_exact_sum(name, tensor, places):
    """The last column of ADMM's products only adds targets. Its total has the same bits however images are divided."""
    width = tensor.shape[-1] if tensor.dim() else 1
    return name.endswith(admm.PRODUCTS) & (tensor.dim() == 3) & (places % width == width - 1)


def _by_name(protect, update, integers):
    privacy = protect.experiment.privacy
    sizes = {name: tensor.numel() for name, tensor in update.items()}
    sizes |= {STAMP: 1} if protect.share else {}
    sizes |= {clipping.UNCLIPPED: 1} if privacy and privacy.adaptive_clip else {}
    for name in sorted(sizes):
        own, integers = np.split(integers, [sizes[name]])
        if name in update:
            yield name, own
    assert not len(integers)


def unguarded_tensors(protect, update, kept, images=1):
    """What it would put there without the guard."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(last_bits, "filled", lambda update, *_: (update, []))
        return masked_tensors(protect, update, kept, images)


class Recorder:
    """Collects the masked tensors of all updates of a run, as they are and as they would be without the guard."""

    def __init__(self, monkeypatch):
        self.guarded, self.unguarded, images = [], [], {}
        make = ClientTask._protect

        def count_images(task, ready, share):
            images[ready.slot.client] = len(ready.client.train)
            return make(task, ready, share)

        def record(protect, update, kept, generator):
            quiet = replace(protect, on_coarse=lambda _: None)
            self.guarded += masked_tensors(quiet, update, kept, images[protect.client])
            self.unguarded += unguarded_tensors(quiet, update, kept, images[protect.client])
            return ON_CLIENT(protect, update, kept, generator)

        monkeypatch.setattr(ClientTask, "_protect", count_images)
        monkeypatch.setattr(Protect, "on_client", record)

    def names(self, bits, base=0):
        """The tensors that have more than counts and zeros in the updates of this width and version."""
        return {t.name for t in self.guarded if (t.bits, t.base) == (bits, base) and t.integers.any()}
