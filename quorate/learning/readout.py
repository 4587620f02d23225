"""Zero-shot CLIP's readout, the last layer of every model that keeps the class texts."""

from collections.abc import Callable

import torch
from torch import nn
from torch.nn import functional


class Cosine(nn.Module):
    """Zero-shot CLIP: logits = scale * cos(feature, class text). texts: float32 (K, D), rows of length 1.

    It has no parameters and an empty state_dict.
    """

    texts: torch.Tensor
    __call__: Callable[..., torch.Tensor]  # torch declares that it returns Any

    def __init__(self, texts: torch.Tensor, scale: float) -> None:
        super().__init__()
        self.register_buffer("texts", texts, persistent=False)
        self.scale = scale

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, D) -> logits (B, K)."""
        return self.scale * functional.normalize(x, dim=1) @ self.texts.T
