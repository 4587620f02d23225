"""Tests the owner's own model on labelled images that it has not learned from."""

import torch

from quorate.learning.linear.own_model import Head, fit_alone
from quorate.learning.method import Examples

FOLDS = 5


def fitted(x: torch.Tensor, y: torch.Tensor, zero_shot: torch.Tensor) -> Head:
    """Return the owner's own model with its default settings."""
    return fit_alone(Examples(x, y), Examples(x[:0], y[:0]), zero_shot).head


def hits(
    x: torch.Tensor, y: torch.Tensor, units: torch.Tensor, may_test: torch.Tensor, zero_shot: torch.Tensor
) -> torch.Tensor:
    """Return for each image that may test whether a model without its unit is right about it."""
    tested = units[may_test].unique()
    is_right = torch.zeros_like(may_test)
    for fold in range(min(FOLDS, len(tested))):
        is_out = torch.isin(units, tested[fold::FOLDS])
        head = fitted(x[~is_out], y[~is_out], zero_shot)
        is_right[is_out] = head(x[is_out]).argmax(dim=1) == y[is_out]
    return is_right[may_test]
