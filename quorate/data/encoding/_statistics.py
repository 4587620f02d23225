"""Image features with the statistics of inner blocks (`model.inner_blocks`): their cache, and their form for models."""

from collections.abc import Sequence
from typing import cast
from weakref import WeakKeyDictionary

import torch
from torch import nn
from torch.nn import functional

from quorate.data.encoding.features import Features
from quorate.models._clip import Clip
from quorate.models._inner_blocks import WithStatistics, inner_blocks

_WIDER: WeakKeyDictionary[Features, Features] = WeakKeyDictionary()


def image_features(features: Features, *, with_statistics: bool) -> Features:
    """What encodes and caches the images. These features themselves, unless statistics are wanted and exist."""
    if not (with_statistics and inner_blocks(features.backbone).numbers):
        return features
    if features not in _WIDER:
        _WIDER[features] = Features(WithStatistics(cast(Clip, features.backbone)), features.cache.folder)
    return _WIDER[features]


class UnitParts(nn.Module):
    """Scales the embedding and each vector of statistics to length 1. widths: their lengths."""

    def __init__(self, widths: Sequence[int]) -> None:
        super().__init__()
        self.widths = list(widths)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Raw features (B, sum of the widths) -> the input of a method with the trait `inner_blocks`."""
        return torch.cat([functional.normalize(part, dim=1) for part in torch.split(x, self.widths, dim=1)], dim=1)
