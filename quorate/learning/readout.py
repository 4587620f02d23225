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


class WithZeroShot(nn.Module):
    """The weighted mean of a model's logits and zero-shot's, as in WiSE-FT (Wortsman et al., arXiv 2109.01903).

    model: any module from features to logits. share: the weight of zero-shot, which reads only the embedding.
    """

    def __init__(self, model: nn.Module, zero_shot: Cosine, share: float) -> None:
        super().__init__()
        self.model, self.zero_shot, self.share = model, zero_shot, share

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features that begin with the embedding -> logits (B, K)."""
        embedding = x[:, : self.zero_shot.texts.shape[1]]
        trained: torch.Tensor = self.model(x)
        return (1 - self.share) * trained + self.share * self.zero_shot(embedding)
