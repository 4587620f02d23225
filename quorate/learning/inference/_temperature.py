"""Measures how confident a model is at each temperature."""

import torch

from quorate.schemas.scores._doubt import TEMPERATURES, Confidence


def confidence(logits: torch.Tensor, y: torch.Tensor, grouped_pairs: int = 0) -> Confidence:
    """logits: (N, K). y: the classes (N,). grouped_pairs: pairs of images that are of one group, or copies."""
    behind = logits - logits.amax(dim=1, keepdim=True)
    sums = (float((behind / t).exp().sum(dim=1).reciprocal().double().nan_to_num(0).sum()) for t in TEMPERATURES)
    right = int((logits.argmax(dim=1) == y).sum())
    rounded = tuple(round(total, 3) for total in sums)
    return Confidence(images=len(y), right=right, sums=rounded, grouped_pairs=grouped_pairs)
