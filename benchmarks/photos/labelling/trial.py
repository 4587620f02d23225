"""Lets all owners of a set label batch by batch, and scores `logistic` on their labels."""

from collections.abc import Iterator
from dataclasses import dataclass
from statistics import fmean

import torch

from benchmarks.photos.labelling import pooled
from benchmarks.photos.labelling.expert import Expert
from benchmarks.photos.labelling.sets import Draw, Photos
from quorate.learning.active.archive import Archive
from quorate.learning.active.choice import Joint

WAYS = RANDOM, OWN, JOINT = "random", "own labels", "joint model"

SCORED = (1, 2, 3, 4, 6, 8)
"""The turns after which a model is trained and scored. In a turn, each owner labels one batch."""

RENEWED = (2, 4, 6)
"""The owners get the model of these turns: a first one, and then two newer ones."""


@dataclass(frozen=True)
class Stage:
    """The labels after a turn: their places in the set, which of them may test, and the logits of all its images."""

    images: torch.Tensor
    may_test: torch.Tensor
    logits: torch.Tensor


def batch_size(photos: Photos) -> int:
    """Larger sets get larger batches."""
    return 5 if len(photos.y) < 900 else 10 if len(photos.y) < 2000 else 15


def stages(photos: Photos, draw: Draw, way: str, seed: int) -> Iterator[Stage]:
    """Yield the stage after each of the scored turns."""
    archives = [draw.pool[photos.owners[draw.pool] == owner] for owner in torch.unique(photos.owners)]
    experts = [Expert(archive_of(photos, images), seed) for images in archives]
    probabilities = None
    for turn in range(1, SCORED[-1] + 1):
        for images, expert in zip(archives, experts, strict=True):
            if way == RANDOM:
                expert.label_at_random(batch_size(photos))
            else:
                joint = None if probabilities is None else Joint(probabilities[images].__getitem__)
                expert.label_batch(batch_size(photos), joint)
        if turn in SCORED:
            yield (stage := _trained(photos, archives, experts))
            if way == JOINT and turn in RENEWED:
                probabilities = stage.logits.softmax(dim=1)


def archive_of(photos: Photos, images: torch.Tensor) -> Archive:
    """These images with all their labels. Each is its own patient."""
    return Archive(photos.x[images], photos.y[images], torch.arange(len(images)), photos.zero_shot)


def balanced_accuracy(logits: torch.Tensor, y: torch.Tensor) -> float:
    is_right = logits.argmax(dim=1) == y
    return fmean(float(is_right[y == label].float().mean()) for label in torch.unique(y))


def _trained(photos: Photos, archives: list[torch.Tensor], experts: list[Expert]) -> Stage:
    images = torch.cat([own[expert.archive.labelled] for own, expert in zip(archives, experts, strict=True)])
    may_test = torch.cat([expert.may_test[expert.archive.labelled] for expert in experts])
    logits = pooled.logits(photos.x[images], photos.y[images], may_test, photos.zero_shot, photos.x)
    return Stage(images, may_test, logits)
