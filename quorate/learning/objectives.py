"""How models that compare an image with class texts learn from several labels, or from captions.

The models stay as they are. They get other texts, and `Examples.y` has another form, which chooses the loss:

- multi_label: the K classes are followed by a neutral text, the prompt without a name. The log-odds of a class are its
  logit minus the neutral one, so each class is judged by itself, also before any training. y: bool (N, K).
  If some labels of an owner are unknown, its y is int8 instead, with PRESENT, ABSENT and UNKNOWN.
- captions: the texts are the D unit vectors, so the logits are the image's embedding times the logit scale.
  y: float32 (N, D + 1), the unit feature of the caption and a checksum of its words. The checksum keeps captions apart
  that the backbone cannot distinguish, which would otherwise count as found.

The objective's loss replaces that of the method, and simulated owners that share a task train one after the other. With
captions, the text tower is frozen, `linear` is a square matrix that starts as the identity, and reports add recall@5
and the direction from text to image.
"""

import math
from collections.abc import Sequence

import torch
from torch.nn import functional

from quorate.data.encoding.features import Features
from quorate.schemas.experiment import Experiment
from quorate.schemas.objective import PRESENT, UNKNOWN

NEUTRAL = ""
"""The name in the prompts of the neutral text. No class can have it."""

PAIRS = 2**24
"""Pairs of image and caption that are compared at the same time, to limit the memory."""


def names_and_texts(
    experiment: Experiment, classes: Sequence[str], features: Features
) -> tuple[tuple[str, ...], torch.Tensor]:
    """The names of a model's logits, and the unit rows that it compares an image with; zeros without a text tower."""
    if experiment.objective == "captions":
        return (), torch.eye(features.backbone.dim)
    names = (*classes, NEUTRAL) if experiment.objective == "multi_label" else tuple(classes)
    if not features.backbone.has_text:
        return names, torch.zeros(len(names), features.backbone.dim)
    return names, features.texts(names, experiment.model.prompts)


def log_odds(logits: torch.Tensor) -> torch.Tensor:
    """With several labels: logits (B, K + 1) -> the log-odds of each class (B, K)."""
    return logits[:, :-1] - logits[:, -1:]


def loss(logits: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
    """The mean loss per image: binary cross-entropy summed over the known labels, or CLIP's symmetric InfoNCE."""
    if not y.is_floating_point():
        has, is_known = (y == PRESENT).float(), (y != UNKNOWN).float()
        return functional.binary_cross_entropy_with_logits(log_odds(logits), has, is_known, reduction="sum") / len(y)
    pairs = logits @ y[:, :-1].T
    return -(pairs.log_softmax(dim=1) + pairs.log_softmax(dim=0)).diagonal().mean() / 2


def is_right(logits: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
    """Of each image, whether the likeliest class or caption is one of its own: bool (N,).

    An image without labels is right if it gets none. Unknown labels are passed over.
    """
    if not len(y):
        return y.new_zeros(0, dtype=torch.bool)
    if y.dim() == 1:
        return logits.argmax(dim=1) == y
    if not y.is_floating_point():
        odds, likeliest = log_odds(logits).masked_fill(y == UNKNOWN, -math.inf).max(dim=1)
        has = y == PRESENT
        return torch.where(has.any(dim=1), has.gather(1, likeliest[:, None])[:, 0], odds <= 0)
    return retrieval_ranks(logits, y)[0].to(y.device) == 1


def retrieval_ranks(logits: torch.Tensor, y: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """From 1, on the CPU: of each image the rank of its caption, of each distinct caption that of its best image."""
    captions, own = torch.unique(y.cpu(), dim=0, return_inverse=True)
    images, texts, numbers = logits.cpu(), captions[:, :-1], torch.arange(len(captions))
    return _ranks(images, own, texts, numbers), _ranks(texts, numbers, images, own)


def _ranks(queries: torch.Tensor, wanted: torch.Tensor, items: torch.Tensor, offered: torch.Tensor) -> torch.Tensor:
    """The rank of each query's best match. wanted, offered: equal for a match. Ties count against the match."""
    ranks, step = [], max(1, PAIRS // len(items))
    for rows, numbers in zip(torch.split(queries, step), torch.split(wanted, step), strict=True):
        scores, wrong = rows @ items.T, numbers[:, None] != offered
        best = scores.masked_fill(wrong, -math.inf).amax(dim=1, keepdim=True)
        ranks.append(1 + (wrong & ~(scores < best)).sum(dim=1))
    return torch.cat(ranks)
