"""Which classes are rare for a client: the tail of its own distribution."""

import torch

from quorate.schemas.objective import PRESENT

RARE = 0.5


def class_counts(labels: torch.Tensor, classes: int = 1) -> torch.Tensor:
    """How often each class occurs: int64, on the CPU, with at least `classes` numbers. labels: int64 (N,)."""
    return torch.bincount(torch.tensor(labels.tolist(), dtype=torch.int64), minlength=classes)


def rare_classes(labels: torch.Tensor, share: float = RARE) -> torch.Tensor:
    """The classes that occur, but less than `share` times as often as the most common one: int64 on the CPU, ascending.

    labels: int64 (N,), of the client's training images.
    """
    counts = class_counts(labels)
    return ((counts > 0) & (counts < share * counts.max())).nonzero()[:, 0]


def balanced_weights(y: torch.Tensor) -> torch.Tensor:
    """A weight for each image, so that all classes that occur count the same: float64 (N,) on the CPU, with sum 1.

    y: int64 (N,), or (N, K) for several labels; images without a label then count as one more class.
    """
    y = y.cpu()
    if y.dim() == 1:
        weights = 1 / class_counts(y).double()[y]
    else:
        has = y == PRESENT
        labels = torch.cat([has, ~has.any(dim=1, keepdim=True)], dim=1).double()
        weights = (labels / labels.sum(dim=0).clamp(min=1)).sum(dim=1)
    return weights / weights.sum()
