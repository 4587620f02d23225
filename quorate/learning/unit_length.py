"""Scales the parts of features to length 1."""

from collections.abc import Sequence

import torch
from torch.nn import functional


def unit_parts(x: torch.Tensor, widths: Sequence[int]) -> torch.Tensor:
    """The first parts of each feature, each scaled to length 1."""
    parts = torch.split(x[:, : sum(widths)], list(widths), dim=1)
    return torch.cat([functional.normalize(part, dim=1) for part in parts], dim=1)


def with_precision(x: torch.Tensor, widths: Sequence[int], dtype: torch.dtype) -> torch.Tensor:
    """The features for sums of this type. For float64 they are scaled again, so that they use all its bits."""
    return unit_parts(x.double(), widths) if dtype == torch.float64 else x
