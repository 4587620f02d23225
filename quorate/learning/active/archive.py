"""An owner's images with the labels so far, and the model that these give."""

from dataclasses import dataclass
from functools import cached_property
from typing import cast

import torch

from quorate.data.encoding.half_features import Rows
from quorate.data.encoding.lazy_images import select
from quorate.learning.active.points import Points
from quorate.learning.linear.own_model import Head, fit_alone
from quorate.learning.method import Examples

NO_LABEL = -1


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

    @property
    def labelled(self) -> torch.Tensor:
        """The places of the images that have a label."""
        return (self.labels != NO_LABEL).nonzero()[:, 0]

    @property
    def counts(self) -> torch.Tensor:
        """The number of labels of each class."""
        return self.labels[self.labelled].bincount(minlength=len(self.zero_shot))

    @cached_property
    def points(self) -> Points:
        """Where the images lie."""
        return Points(self.features, self.zero_shot.shape[1])

    def fit(self, images: torch.Tensor) -> Head:
        """Return the owner's own model of at least one labelled image, with its default settings."""
        train = Examples(select(cast(torch.Tensor, self.features), images), self.labels[images])
        return fit_alone(train, train.select(images[:0]), self.zero_shot).head
