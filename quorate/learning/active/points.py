"""Short vectors for images, whose distances say which images are typical and which are near copies."""

import torch
from torch.nn import functional

from quorate.data._near_copies import evenly
from quorate.data.encoding.half_features import Rows
from quorate.learning.linear.inputs import standardising

LENGTH = 768
"""Longer features are folded to this length with random signs, which keeps their distances."""

SAMPLE = 512
"""So many images give the mean and the variance of the features."""

BLOCK = 32
"""Images that become float32 at a time. Larger blocks do not fit the processor's cache."""

NEAR = 0.9
"""The points of near copies have at least this cosine."""

STEPS = 10
"""Of k-means."""


class Points:
    """Unit vectors for the images of one archive. features: (N, D). dim: of the embedding."""

    def __init__(self, features: Rows, dim: int) -> None:
        sample = features[evenly(len(features), SAMPLE)]
        signs = 2 * torch.randint(2, sample.shape[1:], generator=torch.Generator().manual_seed(0)) - 1
        self._features = features
        self._centre = sample.mean(dim=0)
        self._scale = signs * standardising(sample.sub_(self._centre).square_().mean(dim=0), dim)

    def __getitem__(self, images: torch.Tensor) -> torch.Tensor:
        return torch.cat([self._folded(self._features[some]) for some in images.split(BLOCK)])

    def _folded(self, x: torch.Tensor) -> torch.Tensor:
        points, *others = x.sub_(self._centre).mul_(self._scale).split(LENGTH, dim=1)
        for other in others:
            points[:, : other.shape[1]] += other
        return functional.normalize(points, dim=1)


def centres(points: torch.Tensor, count: int, generator: torch.Generator) -> torch.Tensor:
    """Return the centres of k-means, (count, L)."""
    found = points[torch.randperm(len(points), generator=generator)[:count]]
    for _ in range(STEPS):
        members = functional.one_hot(torch.cdist(points, found).argmin(dim=1), count).T.float()
        sizes = members.sum(dim=1, keepdim=True)
        found = torch.where(sizes > 0, members @ points / sizes.clamp(min=1), found)
    return found
