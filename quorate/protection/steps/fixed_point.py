"""Updates as one vector of 32-bit integers, which are added modulo 2**32. Masks hide only integers completely."""

import numpy as np
import torch
from numpy.typing import NDArray

from quorate.schemas.privacy import LEVELS

Words = NDArray[np.int32]


def quantise(vector: torch.Tensor, max_value: float) -> Words:
    """The nearest integers."""
    return np.asarray((vector * (LEVELS / max_value)).round().numpy(), dtype=np.int32)


def dequantise(words: Words, max_value: float) -> torch.Tensor:
    """The numbers that integers stand for, float64."""
    return torch.from_numpy(words * (max_value / LEVELS))


def truncate(vector: torch.Tensor, max_value: float) -> torch.Tensor:
    """The vector rounded towards 0 to numbers that `quantise` keeps, so that its norm cannot grow."""
    return (vector * (LEVELS / max_value)).trunc() * (max_value / LEVELS)
