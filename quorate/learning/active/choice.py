"""Chooses the images to label next: typical ones first, then varied ones that the model is least sure of."""

from collections.abc import Callable
from dataclasses import dataclass

import torch

from quorate.data.encoding.half_features import Rows
from quorate.learning.active.held_out import fitted
from quorate.learning.active.points import Points, centres

NO_LABEL = -1

MOST_SCORED = 20_000
"""Each batch is chosen from a new random sample of so many candidates."""

MOST_CLUSTERED = 2000
"""Typical images are chosen among so many."""

SHORTLIST = 4
"""Varied images are chosen among so many batches of the least sure."""


@dataclass(frozen=True)
class Archive:
    """An owner's N encoded images, and what is known about them.

    features: (N, D), as methods get them: the embedding, then any statistics of inner blocks, each part with length 1.
    labels: int64 (N,), a class or NO_LABEL. groups: int64 (N,), numbers from 0 that the images of a patient share.
    zero_shot: (K, length of the embedding), the weight of the zero-shot head, or zeros.
    """

    features: Rows
    labels: torch.Tensor
    groups: torch.Tensor
    zero_shot: torch.Tensor


@dataclass(frozen=True)
class Joint:
    """A model that has learned from other owners too.

    probabilities: from M places in the archive to (M, K). A class that the model does not know has NaN.
    most: how many images it should score for one batch.
    """

    probabilities: Callable[[torch.Tensor], torch.Tensor]
    most: int = MOST_SCORED


def next_images(
    archive: Archive, candidates: torch.Tensor, count: int, seed: int,
    *, taken: torch.Tensor | None = None, joint: Joint | None = None,
) -> torch.Tensor:  # fmt: skip
    """Return `count` of the candidates, or all if they are fewer: int64, places in the archive.

    taken: images without a label that count as shown, such as skipped ones and the random part of this batch.
    """
    if len(candidates) <= count or not count:
        return candidates[:count]
    generator = torch.Generator().manual_seed(seed)
    candidates = candidates[torch.randperm(len(candidates), generator=generator)[:MOST_SCORED]]
    labelled = (archive.labels != NO_LABEL).nonzero()[:, 0]
    among = candidates[: max(count, MOST_CLUSTERED)]
    if len(archive.labels[labelled].unique()) > 1:
        head = fitted(archive.features[labelled], archive.labels[labelled], archive.zero_shot)
        best = torch.cat([head(archive.features[some]) for some in candidates.split(256)]).topk(2).values
        among = candidates[(best[:, 0] - best[:, 1]).argsort()[: SHORTLIST * count]]
    points = Points(archive.features, archive.zero_shot.shape[1])[among]
    chosen: list[int] = []
    for distances in torch.cdist(centres(points, count, generator), points):
        distances[chosen] = torch.inf
        chosen.append(int(distances.argmin()))
    return among[chosen]
