"""Tests the owner's own model on labelled images, each time without the image's patient and its near copies."""

import math
from dataclasses import dataclass

import torch

from quorate.data._near_copies import evenly
from quorate.learning.active.archive import Archive

MOST_FOLDS = 25
"""A model that lacks a fold is a little worse, which matters most with few patients."""

LEARNED_IN_ALL, LEFT_OUT = 5000, 0.1
"""To save time, all folds together learn from about so many images. A fold still has at most this share of them."""

MOST_TESTED = 1000
"""More images would hardly narrow the interval."""

COPY, SAME = 0.3, 0.01
"""A near copy is closer than the first share of the median distance within the class, or than the second distance.
Distances are 1 - cosine. A fixed bound would take a whole class of similar images for copies."""


@dataclass(frozen=True)
class Tested:
    """is_right: bool (T,), for each tested image. units: int64 (T,), the same for a patient and for near copies."""

    is_right: torch.Tensor
    units: torch.Tensor


def held_out(archive: Archive, may_test: torch.Tensor) -> Tested:
    """Test the labelled images that may test, in folds. All other labels train, unless they are related to a fold.

    may_test: bool (N,). An image is not tested if nothing is left to learn from.
    """
    labelled = archive.labelled
    places = may_test[labelled].nonzero()[:, 0]
    places = places[evenly(len(places), MOST_TESTED)]
    tested = labelled[places]
    is_related = (archive.groups[tested, None] == archive.groups[labelled]) | _are_copies(archive, places)
    units = _components(is_related[:, places])
    folds = units % _fold_count(len(tested), len(labelled))
    is_right = torch.zeros(len(tested), dtype=torch.bool)
    is_tested = torch.zeros(len(tested), dtype=torch.bool)
    for fold in torch.unique(folds):
        is_in = folds == fold
        if len(train := labelled[~is_related[is_in].any(dim=0)]):
            answers = archive.fit(train)(archive.features[tested[is_in]]).argmax(dim=1)
            is_right[is_in] = answers == archive.labels[tested[is_in]]
            is_tested |= is_in
    return Tested(is_right[is_tested], units[is_tested])


def _fold_count(tested: int, labelled: int) -> int:
    return max(min(MOST_FOLDS, LEARNED_IN_ALL // labelled), math.ceil(tested / labelled / LEFT_OUT))


def _are_copies(archive: Archive, places: torch.Tensor) -> torch.Tensor:
    """Whether each of these labelled images and each labelled image are near copies: bool (T, L)."""
    points = archive.points[archive.labelled]
    labels = archive.labels[archive.labelled]
    distances = 1 - points[places] @ points.T
    in_class = distances.masked_fill((labels[places, None] != labels) | (distances < SAME), torch.nan)
    return distances < (COPY * in_class.nanmedian(dim=1, keepdim=True).values).nan_to_num().clamp(min=SAME)


def _components(is_related: torch.Tensor) -> torch.Tensor:
    """Number the images from 0, with one number for all that are related, also through others."""
    is_related = is_related | is_related.T
    units = torch.arange(len(is_related))
    while not units.equal(lowest := torch.where(is_related, units, len(units)).amin(dim=1)):
        units = lowest[lowest]
    numbers: torch.Tensor = torch.unique(units, return_inverse=True)[1]
    return numbers
