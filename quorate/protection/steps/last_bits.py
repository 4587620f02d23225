"""Hides the pattern in the last bits of numbers that are coarser than the step of the masked integers.

A float32 that is counted in finer steps ends in zeros: the larger the number, the more. A sum keeps the zeros that all
its parts have, so it tells how large its smallest part is. Thousands of such numbers give each owner's mean feature.

So random bits replace these zeros. That is only a safety net, and methods must still keep `Client.update_dtype`. A
rounding error grows with its number, and shows wherever the true sum is known, as in the null space of moments.

The *grain* of a number is the value of its lowest set bit. Numbers of grain g lie 2 g apart, so a uniform shift of up
to g spreads them evenly. Zeros and whole numbers may be counts, and stay as they are.
"""

import hashlib
from collections.abc import Callable
from dataclasses import dataclass
from math import floor, log2, sqrt

import numpy as np
import torch
from numpy.typing import NDArray

from quorate.compute.tensors import Tensors, fingerprint
from quorate.protection.steps import masks

Numbers = NDArray[np.float64]

FLOAT32 = 2.0**-23
BFLOAT16 = 2.0**-7
"""The distance from 1 to the next number. No number moves by more than the second, as a share of its size."""

EXPONENT = 0x7FF << 52
"""The bits of a float64 that hold it."""

MOST_JUDGED = 2**14
"""Numbers of a tensor from which its precision is estimated."""

CHANCE = 8
"""So many numbers of a tensor may be round by chance."""

CHUNK = 2**15
"""Numbers that are filled at a time, so that their copies stay in the processor's cache."""


@dataclass(frozen=True)
class Precision:
    """Of a tensor: the distance between neighbouring numbers is at most the larger of these two.

    relative: as a share of a number's power of two, as in a floating-point type.
    absolute: as in a difference of weights, or in a plain sum of half-precision features.
    """

    relative: float = FLOAT32
    absolute: float = 0.0

    def distances(self, numbers: Numbers) -> Numbers:
        """Return that distance for each number."""
        powers = _powers(numbers)
        return np.asarray(np.clip(self.absolute, powers * self.relative, powers * BFLOAT16))


def filled(update: Tensors, step_of: Callable[[str], float], owner: str) -> tuple[Tensors, list[str]]:
    """Return the update without a pattern in its last bits, and the names of the tensors that were too coarse.

    step_of: what the integer 1 stands for in a tensor. The random bits follow from the whole update, so the coordinator
    cannot predict them, and a run repeats exactly. A tensor that needs none is returned itself. One with a few numbers
    may look coarse by chance, and is not named.
    """
    precisions = {name: _too_coarse(tensor, step_of(name)) for name, tensor in update.items()}
    coarse = {name: precision for name, precision in precisions.items() if precision}
    secret = f"{fingerprint(update)} {owner}" if coarse else ""
    changed = {name: _filled(update[name], coarse[name], f"{secret} {name}") for name in coarse}
    return update | changed, [name for name in coarse if len(_sample(update[name])) > CHANCE]


def _too_coarse(tensor: torch.Tensor, step: float) -> Precision | None:
    """The precision of the tensor, if its integers would have a pattern."""
    sample = _sample(tensor)
    if _has_too_many_zeros(sample, step):
        return _precision(sample)
    return Precision() if _has_large_float32(tensor, step) else None


def _sample(tensor: torch.Tensor) -> Numbers:
    """Some numbers from all over the tensor, without the whole ones. An odd stride visits all columns of most."""
    numbers = tensor.detach().reshape(-1)[:: tensor.numel() // MOST_JUDGED | 1].double().numpy()
    return np.asarray(numbers[numbers != np.rint(numbers)])


def _has_too_many_zeros(sample: Numbers, step: float) -> bool:
    """Whether far more integers would end in 1, 2, 3 or 4 zeros than by chance."""
    grains = _grains(sample)
    expected = {zeros: len(sample) / 2**zeros for zeros in range(1, 5)}
    return any(_is_beyond_chance((grains >= step * 2**zeros).sum(), n) for zeros, n in expected.items())


def _has_large_float32(tensor: torch.Tensor, step: float) -> bool:
    """Whether the numbers that float32 would round to more than a step fit into it. They may be few among many."""
    large = 0
    fitting = 0
    expected = 0.0
    for chunk in torch.split(tensor.detach().reshape(-1), CHUNK):
        numbers = chunk.double().numpy()
        numbers = numbers[(np.abs(numbers) >= 2 ** floor(log2(2 * step)) / FLOAT32) & (numbers != np.rint(numbers))]
        large += len(numbers)
        fitting += int((numbers == numbers.astype(np.float32)).sum())
        expected += float((step / FLOAT32 / _powers(numbers)).sum())
    return 0 < fitting == large or _is_beyond_chance(fitting, expected)


def _is_beyond_chance(count: float, expected: float) -> bool:
    return bool(count > expected + 6 * sqrt(expected) + CHANCE)


def _precision(sample: Numbers) -> Precision:
    """Numbers with fewer bits than a bfloat16 are meant exactly, such as quarters. Moving them far would spoil them."""
    grains = _grains(sample)
    relative = grains / _powers(sample)
    if np.quantile(relative, 0.25, method="lower") > BFLOAT16:
        return Precision()
    typical = float(np.quantile(relative, 0.5, method="lower"))
    return Precision(min(max(typical, FLOAT32), BFLOAT16), float(np.quantile(grains, 0.9, method="lower")))


def _filled(tensor: torch.Tensor, precision: Precision, secret: str) -> torch.Tensor:
    """Numbers that are a little finer than a step move too. Many lie halfway, and would all round to even integers."""
    result = tensor.detach().to(torch.float64, copy=True, memory_format=torch.contiguous_format)
    for place, chunk in enumerate(torch.split(result.view(-1), CHUNK)):
        numbers = chunk.numpy()
        seed = hashlib.sha256(f"{secret} {place}".encode()).digest()
        shifts = (masks.add_mask(np.zeros(len(numbers), dtype=np.int64), seed) / 2.0**63) * (
            numbers != np.rint(numbers)
        )
        numbers += shifts * np.minimum(_grains(numbers), precision.distances(numbers))
    return result


def _powers(numbers: Numbers) -> Numbers:
    """The largest power of two that is not above each number's size."""
    return (numbers.view(np.int64) & EXPONENT).view(np.float64)


def _grains(numbers: Numbers) -> Numbers:
    fractions, exponents = np.frexp(numbers)
    digits = np.ldexp(fractions, 53).astype(np.int64)
    return np.asarray(np.ldexp((digits & -digits).astype(np.float64), exponents - 53))
