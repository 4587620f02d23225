"""The accuracy that the labels so far give an owner's own model.

The choice has seen the labels of the random images, and has asked for few images like them. So a model that lacks one
of them is a little worse on it than on a new image, and the estimate is a few points too low. The upper end of the
interval allows for that.
"""

import torch

from quorate.learning.active.archive import Archive
from quorate.learning.active.held_out import held_out
from quorate.schemas.scores.intervals import Estimate
from quorate.workers.scoring._pairing import share

ALLOWANCE = 0.25
"""If some images were chosen, the upper end has this share fewer errors than Wilson's."""


def accuracy_so_far(archive: Archive, may_test: torch.Tensor) -> Estimate | None:
    """Return the accuracy on new patients with its 95 % interval, or None until two classes have labels and one tests.

    may_test: bool (N,), true for random images and earlier labels. Images without a label are ignored.
    """
    tests = may_test[archive.labelled]
    if archive.counts.count_nonzero() < 2 or not tests.any():
        return None
    tested = held_out(archive, may_test)
    found = share(tested.is_right, tested.units)
    if found is None or tests.all():
        return found
    return found.model_copy(update={"high": found.high + ALLOWANCE * (1 - found.high)})
