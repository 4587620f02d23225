"""The embedding of an image together with statistics of the image tower's inner blocks, from one pass.

The embedding has lost most of an image's texture, which the inner blocks still have. An export holds a copy of this
file, so it imports only torch.
"""

from collections.abc import Sequence
from typing import Any

import torch
from torch.nn import functional


def encode(clip: Any, images: torch.Tensor, blocks: Sequence[int]) -> torch.Tensor:
    """Preprocessed images (B, 3, H, W) -> raw features: the embedding, then two vectors for each of the blocks.

    clip: a model of open_clip. blocks: their numbers, from 1. Without blocks the result is the embedding alone.
    """
    if not blocks:
        embedding: torch.Tensor = clip.encode_image(images)
        return embedding
    found = clip.visual.forward_intermediates(images, [number - 1 for number in blocks], output_fmt="NLC")
    return torch.cat([found["image_features"].float(), *map(_statistics, found["image_intermediates"])], dim=1)


def _statistics(tokens: torch.Tensor) -> torch.Tensor:
    """Patch tokens (B, T, W) -> (B, 2 W): the mean and the standard deviation of the normalised tokens."""
    tokens = functional.layer_norm(tokens.float(), tokens.shape[-1:])
    mean = tokens.mean(dim=1, keepdim=True)
    deviation = (tokens - mean).square().mean(dim=1).sqrt()  # several times as fast as torch.std
    return torch.cat([mean[:, 0], deviation], dim=1)
