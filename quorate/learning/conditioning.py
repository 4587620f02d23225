"""What makes one step size fit the features of any backbone, and clients with any number of images.

The features of similar images share most of their length, and classes differ in directions of little variance. A plain
gradient step overshoots along the common mean and hardly moves along the others. Whitening makes all equally fast.
In a hidden layer the common mean saturates all units, unless the layer is trained on centred features.
A client with a few images of many classes learns mostly which classes it happens to have, unless it is cautious.
"""

from typing import Protocol, runtime_checkable

import torch

from quorate.learning.rare_classes import class_counts

STEP = 2.0
"""The learning rate of SGD for a linear model, in units of the logits."""

DAMPING, LEAST_VARIANCE = 0.02, 0.01
"""Directions with less than this share of the total variance are not stretched any further; the least such total."""

FULL_BATCH, FULL_EPOCH = 32, 256
"""Smaller batches are noisier, and epochs of more images have more steps, so both take shorter whitened steps."""

FEW, PLENTY = 6, 16
"""Images per class: with fewer than FEW the mix of classes counts as chance, and PLENTY need no caution."""

MANY_CLASSES = 30
"""Fewer classes than these need fewer images each, in proportion."""

ABSENT = 0.01
"""The number of images that a class without any counts as."""


@runtime_checkable
class LinearModel(Protocol):
    """A model whose logits are linear in its parameters, so that its gradients can be whitened."""

    def rows(self, x: torch.Tensor) -> torch.Tensor:
        """What the weights are multiplied with: (B, D) -> (B, D)."""

    def of_rows(self, rows: torch.Tensor, ones: torch.Tensor) -> torch.Tensor:
        """The parameters' part of the logits (B, K). ones: (B, 1), what the bias is multiplied with."""


@runtime_checkable
class HiddenLayerModel(Protocol):
    """A model that begins with a linear layer `hidden`, which can be trained on centred features."""

    def from_hidden(self, x: torch.Tensor, outputs: torch.Tensor) -> torch.Tensor:
        """The logits (B, K) of features for which the layer has these outputs."""


def whitened(rows: torch.Tensor, batch: int) -> torch.Tensor:
    """Z (Z^T Z / N + lambda I)^-1 for Z = (rows, 1), shortened for small batches and long epochs: (N, D + 1).

    With these in place of Z, the gradient of a linear model is its gradient in whitened coordinates.
    """
    count, z = len(rows), torch.cat([rows, torch.ones_like(rows[:, :1])], dim=1).double()
    variance = (z - z.mean(dim=0)).square().sum() / count
    is_tall = count > z.shape[1]
    wide = z.T if is_tall else z  # the same result from the smaller system
    gram = wide @ wide.T / count
    gram.diagonal().add_(DAMPING * variance.clamp(min=LEAST_VARIANCE))
    solved = torch.cholesky_solve(wide, torch.linalg.cholesky_ex(gram).L).to(rows.dtype)
    return (solved.T if is_tall else solved) * min(1, batch / FULL_BATCH) * FULL_EPOCH / max(FULL_EPOCH, count)


def caution(y: torch.Tensor) -> float:
    """The share of its change that a cautious client with these labels keeps, at most 1."""
    return min(1, _images_per_class(y) / PLENTY)


def class_offsets(y: torch.Tensor, classes: int) -> torch.Tensor:
    """What a cautious client adds to the logits in training: (K,), on the labels' device.

    With few images per class these are the logarithms of their numbers, so that the model itself need not learn them.
    """
    if _images_per_class(y) >= FEW:
        return torch.zeros(classes, device=y.device)
    return (class_counts(y, classes) + ABSENT).log().to(y.device)


def _images_per_class(y: torch.Tensor) -> float:
    """The mean over the classes that occur, raised if they are few. Several labels and captions count as plenty."""
    if y.dim() > 1 or not len(y):
        return PLENTY
    classes = int(class_counts(y).count_nonzero())
    return len(y) / classes * max(1, MANY_CLASSES / classes)
