"""The accuracy that the labels so far give an owner's own model."""

import torch

from quorate.learning.active.choice import NO_LABEL, Archive
from quorate.learning.active.held_out import hits
from quorate.schemas.scores._scored import Estimate
from quorate.use.scoring.intervals import share


def accuracy_so_far(archive: Archive, may_test: torch.Tensor) -> Estimate | None:
    """Return the accuracy with its 95 % interval, or None without two classes and two patients that may test.

    may_test: bool (N,), true for random images and earlier labels. Images without a label are ignored.
    """
    labelled = (archive.labels != NO_LABEL).nonzero()[:, 0]
    y = archive.labels[labelled]
    units = archive.groups[labelled]
    may_test = may_test[labelled]
    if len(y.unique()) < 2 or len(units[may_test].unique()) < 2:
        return None
    is_right = hits(archive.features[labelled], y, units, may_test, archive.zero_shot)
    return share(is_right.numpy(), units[may_test].numpy())
