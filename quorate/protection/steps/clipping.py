"""Clipping for differential privacy.

A client sends its update in units of the clipping norm. So each contribution to a sum has a norm of at most 1, even if
it is late and the clipping norm has changed since.
"""

from math import exp, sqrt

import torch

from quorate.compute.tensors import Tensors, norm
from quorate.schemas.privacy import MAX_CLIP, MIN_CLIP, AdaptiveClip

UNCLIPPED = "privacy.unclipped"
"""With adaptive clipping, one more number in a contribution. It is positive if the update needed no clipping."""


def clipped(tensors: Tensors, bound: float) -> Tensors:
    """The tensors in float64, scaled down if their L2 norm is above the bound."""
    factor = bound / max(norm(tensors), bound)
    return {name: t.double() * factor for name, t in tensors.items()}


def to_contribution(update: Tensors, clip: float, adaptive: AdaptiveClip | None) -> Tensors:
    """The clipped update with a norm of at most 1, in float32, which is finer than the masked integers.

    With adaptive clipping the update and UNCLIPPED share that norm, so one Gaussian mechanism covers both. For noise
    z and the share s, this is theorem 1 of arXiv 1905.03871 with z_delta = z / sqrt(1 - s) and 2 sigma_b = z / sqrt(s).
    """
    unit = _unit(clip, adaptive)
    contribution = {name: (t / unit).float() for name, t in clipped(update, clip).items()}
    if adaptive:
        sign = 1 if norm(update) <= clip else -1
        contribution[UNCLIPPED] = torch.tensor([sign * sqrt(adaptive.budget_share)])
    return contribution


def contribution_form(form: Tensors, adaptive: AdaptiveClip | None) -> Tensors:
    """The names and shapes of a contribution for an update of this form."""
    return form | {UNCLIPPED: torch.zeros(1)} if adaptive else form


def to_update(mean: Tensors, clip: float, adaptive: AdaptiveClip | None) -> Tensors:
    """A mean of contributions in the units of the model."""
    return {name: t * _unit(clip, adaptive) for name, t in mean.items() if name != UNCLIPPED}


def next_clip(total: Tensors, count: int, clip: float, adaptive: AdaptiveClip) -> torch.Tensor:
    """clip * exp(-lr * (share of unclipped updates - quantile)). total: the noisy sum of `count` contributions."""
    unclipped = 0.5 + float(total[UNCLIPPED]) / (2 * count * sqrt(adaptive.budget_share))
    moved = clip * exp(-adaptive.lr * (min(max(unclipped, 0.0), 1.0) - adaptive.quantile))
    return torch.tensor(min(max(moved, MIN_CLIP), MAX_CLIP))


def _unit(clip: float, adaptive: AdaptiveClip | None) -> float:
    return clip / sqrt(1 - adaptive.budget_share) if adaptive else clip
