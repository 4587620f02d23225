"""The accuracy that the labels so far give an owner's own model."""

import torch

from quorate.learning.active.archive import Archive
from quorate.learning.active.held_out import held_out
from quorate.schemas.scores._scored import Estimate
from quorate.use.scoring.intervals import share_or_none


def accuracy_so_far(archive: Archive, may_test: torch.Tensor) -> Estimate | None:
    """Return the accuracy on new patients with its 95 % interval, or None until two classes have labels and one tests.

    may_test: bool (N,), true for random images and earlier labels. Images without a label are ignored.
    """
    if archive.counts.count_nonzero() < 2 or not may_test[archive.labelled].any():
        return None
    tested = held_out(archive, may_test)
    return share_or_none(tested.is_right.numpy(), tested.units.numpy())
