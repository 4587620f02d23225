"""What a model says about one image."""

from dataclasses import dataclass

import torch


@dataclass(frozen=True)
class Answer:
    """probabilities: of the classes, float32 (K,). A flag is None if the model does not have it.

    unfamiliar: the image is unlike those of the training. unsure: at such images the model cannot keep its error rate.
    """

    probabilities: torch.Tensor
    unfamiliar: bool | None = None
    unsure: bool | None = None
