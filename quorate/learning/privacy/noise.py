"""Gaussian noise from the operating system's secure random numbers.

It must not come from the experiment's seed: whoever knows the seed could subtract the noise.
"""

import secrets

import numpy as np
import torch

MAX_SIGMAS = 8.3
"""No value is further from 0, in standard deviations: the quantile of 2**-53."""


def gaussian(length: int, std: float) -> torch.Tensor:
    """Independent normal numbers with mean 0, float64 (length,)."""
    bits = np.frombuffer(secrets.token_bytes(8 * length), dtype=np.uint64) >> 12
    normal: torch.Tensor = torch.special.ndtri(torch.from_numpy((bits + 0.5) / 2**52))
    return normal * std
