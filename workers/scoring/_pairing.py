"""Compares two models on the same test images, unit by unit (see `schemas.scores._paired`). All is on the CPU."""

import torch

from quorate.data.images import Indices
from quorate.data.splitting.group_split import units_of
from quorate.data.splitting.owners import Owner
from quorate.schemas.scores._paired import Paired
from quorate.schemas.scores.intervals import Estimate, share_interval


def units_in(owner: Owner, part: Indices) -> torch.Tensor:
    """For each of these images a number that it shares with its group and its copies: int64 (N,), below N."""
    numbers: dict[str, int] = {}
    keys = units_of(owner.images.take(part))
    return torch.tensor([numbers.setdefault(key, len(numbers)) for key in keys], dtype=torch.int64)


def grouped_pairs(units: torch.Tensor) -> int:
    """How many pairs of images are in the same unit."""
    sizes = units.bincount()
    return int((sizes * (sizes - 1)).sum()) // 2


def share(hits: torch.Tensor, units: torch.Tensor) -> Estimate | None:
    """The share of hits among some images, with its interval; None without images."""
    return share_interval(int(hits.sum()), len(hits), grouped_pairs(units))


def paired(
    before: torch.Tensor, after: torch.Tensor, units: torch.Tensor, weights: torch.Tensor | None = None
) -> Paired:
    """before, after: for each of N > 0 images, whether a model gets it right, or the share of several models that do.

    weights: how much each image counts; by default all count the same.
    """
    before, after = before.double(), after.double()
    shares = torch.ones_like(after) if weights is None else weights.double()
    shares = shares / shares.sum()
    return Paired(
        before=round(float(shares @ before), 9),
        after=round(float(shares @ after), 9),
        variance=min(1.0, float(units.bincount(shares * (after - before)).square().sum())),
        cubes=min(1.0, float(units.bincount(shares).pow(3).sum())),
        images=len(units),
    )
