"""Finds the mean feature from noisy sums. Features of similar images share most of their length, which wastes signal.

Each release clips the offsets from the last estimate, so it needs less noise than the one before. Each number of the
estimate then moves as in a Kalman filter: less far the more of its shift is noise.
"""

from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Self

import torch

LEAST_RADIUS = 0.25
"""Of a part with length 1, around its true mean."""

ORDINARY, OUTLIER = 0.4, 9.0
"""The squared length that a part's mean is expected to have in its ordinary numbers. A few others hold the rest. They
are known by a squared shift above so many times the variance of the noise."""


@dataclass(frozen=True)
class Centre:
    """An estimate for features of C numbers in P parts, each of length 1.

    parts: which numbers each part has, (P, C). mean, error: of each number, the estimate and its expected squared
    error, (C,). radius: the distance of each part from its estimate, (P,). shares: of each part in the squared length
    of an offset, (P,).
    """

    parts: torch.Tensor
    mean: torch.Tensor
    error: torch.Tensor
    radius: torch.Tensor
    shares: torch.Tensor

    @classmethod
    def unknown(cls, widths: Sequence[int]) -> Self:
        """Return the estimate before any release, for parts of these widths."""
        sizes, ones = torch.tensor(widths), torch.ones(len(widths))
        parts = ones.diag().repeat_interleave(sizes, dim=1)
        return cls(parts, torch.zeros(sum(widths)), (ORDINARY / sizes) @ parts, ones, ones / len(widths))

    @property
    def factors(self) -> torch.Tensor:
        """What scales a difference from the mean to a length of about 1, (C,)."""
        return (self.shares.sqrt() / self.radius) @ self.parts

    def offsets(self, x: torch.Tensor) -> torch.Tensor:
        """Return the rows to clip and add up: (N, C) -> (N, C)."""
        return (x - self.mean) * self.factors

    def moved(self, total: torch.Tensor, units: float, noise: float) -> Self:
        """Return the estimate after a noisy sum of the offsets of so many units. noise: its standard deviation."""
        per_unit = 1 / (self.factors * units)
        shift, blur = (total * per_unit).clamp(-2, 2), (noise * per_unit).square() + 1e-20
        error = torch.maximum(self.error, shift.square() - OUTLIER * blur)
        gain = error / (error + blur)
        mean, error = self.mean + gain * shift, (1 - gain) * error
        spread = torch.maximum(1 - self.parts @ mean.square(), LEAST_RADIUS**2 + self.parts @ error)
        return replace(self, mean=mean, error=error, radius=spread.sqrt())
