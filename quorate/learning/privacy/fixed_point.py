"""Updates as one vector of 32-bit integers, which are added modulo 2**32. Masks hide only integers completely."""

import numpy as np
import torch
from numpy.typing import NDArray

Words = NDArray[np.int32]

LEVELS = 2**20
"""The integer for the largest value of an update. The other 11 bits leave room for the sum and its noise."""

PLACES = (LEVELS, 1, 1 / LEVELS)
"""What the digits of `split` are worth."""


def quantise(vector: torch.Tensor, max_value: float) -> Words:
    """The nearest integers."""
    return np.asarray((vector * (LEVELS / max_value)).round().numpy(), dtype=np.int32)


def dequantise(words: Words, max_value: float) -> torch.Tensor:
    """The numbers that integers stand for, float64."""
    return torch.from_numpy(words * (max_value / LEVELS))


def truncate(vector: torch.Tensor, max_value: float) -> torch.Tensor:
    """The vector rounded towards 0 to numbers that `quantise` keeps, so that its norm cannot grow."""
    return (vector * (LEVELS / max_value)).trunc() * (max_value / LEVELS)


def split(tensor: torch.Tensor, max_value: float) -> torch.Tensor:
    """The numbers as a stack of digits. Range and precision each grow by a factor LEVELS.

    The sums of the digits show more than the total, so this is only for runs that cannot use `wide`.
    """
    rest, digits = tensor.double(), []
    for place in PLACES:
        digits.append(truncate(rest / place, max_value))
        rest = rest - digits[-1] * place
    return torch.stack(digits)


def join(digits: torch.Tensor) -> torch.Tensor:
    """The numbers that `split` has split, or the sum of several."""
    return torch.stack([digit * place for digit, place in zip(digits, PLACES, strict=True)]).sum(dim=0)
