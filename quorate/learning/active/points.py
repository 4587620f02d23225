"""Short vectors for images, whose distances say which images are typical and which are near copies."""

import torch
from torch.nn import functional

from quorate.data._near_copies import evenly
from quorate.data.encoding.half_features import Rows
from quorate.learning.linear.inputs import standardising

LENGTH = 768
"""Longer features are folded to this length with random signs, which about keeps their distances."""

SAMPLE = 512
"""So many images give the mean and the variance of the features."""

BLOCK = 40
"""Images that become float32 at a time. With SigLIP's inner blocks, more would not fit the processor's cache."""

STEPS = 6
"""Of k-means."""


class Points:
    """The standardised features of an archive as unit vectors. features: (N, D). dim: of the embedding."""

    def __init__(self, features: Rows, dim: int) -> None:
        sample = features[evenly(len(features), SAMPLE)]
        signs = 2 * torch.randint(2, sample.shape[1:], generator=torch.Generator().manual_seed(0)) - 1
        self._features = features
        self._centre = sample.mean(dim=0)
        self._scale = signs * standardising(sample.sub_(self._centre).square_().mean(dim=0), dim)

    def __getitem__(self, images: torch.Tensor) -> torch.Tensor:
        return torch.cat([self._folded(self._features[some]) for some in torch.split(images, BLOCK)])

    def _folded(self, x: torch.Tensor) -> torch.Tensor:
        points, *others = torch.split(x.sub_(self._centre).mul_(self._scale), LENGTH, dim=1)
        for other in others:
            points[:, : other.shape[1]] += other
        return functional.normalize(points, dim=1)


def centres(points: torch.Tensor, count: int, generator: torch.Generator) -> torch.Tensor:
    """Return the centres of k-means. points: at least `count`."""
    found = points[torch.randperm(len(points), generator=generator)[:count]]
    for _ in range(STEPS):
        nearest = torch.cdist(points, found).argmin(dim=1)
        sizes = nearest.bincount(minlength=count)[:, None]
        found = torch.where(sizes > 0, torch.zeros_like(found).index_add_(0, nearest, points) / sizes, found)
    return found
