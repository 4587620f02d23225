"""Finds the mean of points of length 1 from noisy sums.

Features of similar images share most of their length, while noise is proportional to the whole length. So centred
features need up to three times less noise. Each sum is clipped around the last estimate, and a Kalman filter weighs it
against that. A few numbers hold half of a feature's mean, so the filter treats each number by itself.
"""

from dataclasses import dataclass
from math import sqrt

import torch
from torch.nn import functional

ONE = 0.25
"""The last number of a summed row, which counts the units."""
ALONG = sqrt(1 - ONE**2)
FIRST_DOUBT = 0.4
"""The squared length of a mean without its largest numbers."""
SURPRISE = 14.0
"""A squared shift above so many variances of the noise shows that the estimate was wrong."""
LEAST_SPREAD = 0.25
"""Of the points around their true mean."""


@dataclass(frozen=True)
class Centre:
    """mean: the estimate, (D,). doubt: the expected squared error of each of its numbers, (D,)."""

    mean: torch.Tensor
    doubt: torch.Tensor

    @classmethod
    def unknown(cls, dim: int) -> "Centre":
        """Return the estimate before any sum."""
        return cls(torch.zeros(dim), torch.full((dim,), FIRST_DOUBT / dim))

    @property
    def radius(self) -> torch.Tensor:
        """About how far a point is from the estimate."""
        return (1 - self.mean.square().sum()).clamp(min=LEAST_SPREAD**2 + self.doubt.sum()).sqrt()

    def offsets(self, points: torch.Tensor) -> torch.Tensor:
        """Return the centred points, with a length of about 1: (N, D)."""
        return (points - self.mean) / self.radius

    def rows(self, points: torch.Tensor) -> torch.Tensor:
        """Return what `moved` needs the sum of, each with a length of at most 1: (N, D + 1)."""
        offsets = self.offsets(points)
        return functional.pad(ALONG * offsets / offsets.norm(dim=1, keepdim=True).clamp(min=1), (0, 1), value=ONE)

    def moved(self, total: torch.Tensor, noise: float) -> "Centre":
        """Return the estimate after a sum of any owners' rows, and the deviation of its noise, in any common scale."""
        per_unit = self.radius / (ALONG * units_in(total, noise))
        shift = (per_unit * total[:-1].float()).clamp(-2, 2)
        blur = (per_unit * noise).square() + 1e-20
        doubt = self.doubt.maximum(shift.square() - SURPRISE * blur)
        gain = doubt / (doubt + blur)
        return Centre(self.mean + gain * shift, (1 - gain) * doubt)


def units_in(total: torch.Tensor, noise: float) -> float:
    """Return about how many units are in a sum. A count that is lost in the noise must not make steps huge."""
    return max(float(total[-1]), noise, 1e-9) / ONE
