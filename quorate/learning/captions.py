"""The single captions of some images, and the text side of a model that matches images with texts.

Such a model maps raw image features (B, D) to embeddings (B, E). The logit of a text is the product of that embedding
with the text's own, which `embed_texts` gives.
"""

from collections.abc import Sequence
from dataclasses import dataclass

import torch
from torch import nn


@dataclass(frozen=True)
class Captions:
    """The M captions of N images, in the order of the images. They stay on the CPU.

    table: unit features of texts, float32 (T, D), which all selections share. rows: each caption's row in it (M,).
    counts: how many captions each image has (N,).
    """

    table: torch.Tensor
    rows: torch.Tensor
    counts: torch.Tensor

    @property
    def features(self) -> torch.Tensor:
        """The unit feature of each caption (M, D)."""
        return self.table[self.rows]

    @property
    def images(self) -> torch.Tensor:
        """The number of each caption's image (M,)."""
        return torch.repeat_interleave(self.counts)

    def select(self, images: torch.Tensor) -> "Captions":
        """Return the captions of the images with these numbers."""
        counts = self.counts[images]
        shifts = self.counts.cumsum(0)[images] - counts.cumsum(0)
        places = torch.arange(int(counts.sum())) + shifts.repeat_interleave(counts)
        return Captions(self.table, self.rows[places], counts)

    @staticmethod
    def concatenate(parts: Sequence["Captions"]) -> "Captions":
        """Return the captions of one or more parts, in this order."""
        features = torch.cat([part.features for part in parts])
        return Captions(features, torch.arange(len(features)), torch.cat([part.counts for part in parts]))


def embed_texts(model: nn.Module, features: torch.Tensor) -> torch.Tensor:
    """Map unit text features (M, D) to unit embeddings (M, E). A model without a module `text_side` keeps them."""
    text_side = getattr(model, "text_side", None)
    if text_side is None:
        return features
    embeddings: torch.Tensor = text_side(features.to(next(text_side.parameters()).device))
    return embeddings.to(features.device)
