"""The two losses of the solver: cross-entropy over the classes, and binary cross-entropy for each of several labels.

The form of `y` chooses between them, as in `learning.objectives`. Weights and counts are (K,) for classes. For labels
they are (K, 2): for the images that lack the label, and for those that have it. An unknown label has no weight.
"""

import torch
from torch.nn import functional

from quorate.schemas.objective import ABSENT, PRESENT, UNKNOWN

HALLEY_STEPS = 5
"""Enough for 1,000 classes."""

BINARY_STEPS = 16
"""Enough for sizes up to 100,000."""


def counts(y: torch.Tensor, classes: int) -> torch.Tensor:
    """Return the numbers of images, float32."""
    if y.dim() == 1:
        return functional.one_hot(y, classes).sum(dim=0).float()
    return torch.stack([y == ABSENT, y == PRESENT], dim=2).sum(dim=0).float()


def balanced(counts: torch.Tensor) -> torch.Tensor:
    """Return weights that give each class, or both sides of each label, the same total, and the average image 1."""
    counts = counts.round()
    total, classes = counts.sum(dim=-1, keepdim=True), counts.count_nonzero(dim=-1).unsqueeze(-1)
    return (total / (classes.clamp(min=1) * counts.clamp(min=1))).float()


def proximal_step(logits: torch.Tensor, y: torch.Tensor, weights: torch.Tensor, rho: torch.Tensor) -> torch.Tensor:
    """Return the s with the least weighted loss + rho |s - logits|^2 / 2. logits: (N, C, K). rho: (C, 1)."""
    if y.dim() == 1:
        return proximal_logits(logits, functional.one_hot(y, len(weights))[:, None], weights[y, None, None] / rho)
    return proximal_log_odds(logits, (y == PRESENT)[:, None], _label_weights(y, weights)[:, None] / rho)


def brier_errors(logits: torch.Tensor, y: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
    """Return the weighted squared errors of the probabilities: (N, C)."""
    if y.dim() == 1:
        errors = _classes_first(logits).softmax(dim=0) - functional.one_hot(y, len(weights)).T[..., None]
        return weights[y, None] * errors.square_().sum(dim=0)
    errors = logits.sigmoid() - (y == PRESENT).float()[:, None]
    return (_label_weights(y, weights)[:, None] * errors.square()).sum(dim=2)


def proximal_logits(logits: torch.Tensor, labels: torch.Tensor, sizes: torch.Tensor) -> torch.Tensor:
    """The s with the least size * cross_entropy(s, label) + |s - logits|^2 / 2. labels: one-hot. Classes come last.

    With u = size * softmax(s), it is s = a - u for a = logits + size * label. So u + log u = a - level, at the level
    for which u sums to the size. Halley's method finds that level, from one that is too low. Its steps are kept to
    twice those of Newton's method, because longer ones overshoot.
    """
    pulled = _classes_first(logits + sizes * labels)
    sizes = _classes_first(sizes.expand(*logits.shape[:-1], 1))
    wanted = pulled - pulled.amax(dim=0) + (sizes + sizes.log())
    for _ in range(HALLEY_STEPS):
        u = _wright_omega(wanted)
        inverse = (1 + u).reciprocal_()
        excess = u.sum(dim=0) - sizes
        slope = u.mul_(inverse).sum(dim=0)
        bend = u.mul_(inverse.square_()).sum(dim=0) / slope
        newton = excess / slope
        wanted -= newton / (1 - bend * newton / 2).clamp(min=0.5)
    return pulled.sub_(_wright_omega(wanted)).movedim(0, -1)


def proximal_log_odds(odds: torch.Tensor, has: torch.Tensor, sizes: torch.Tensor) -> torch.Tensor:
    """Return the s with the least size * binary_cross_entropy(s, has) + (s - odds)^2 / 2, element by element.

    For an absent label it solves s + size * sigmoid(s) = odds, and a present one is the mirror image. The left side
    changes its curvature only at 0, so Newton's method does not overshoot from there.
    """
    sign = torch.where(has, -1.0, 1.0)
    wanted, s = sign * odds, torch.zeros_like(odds)
    for _ in range(BINARY_STEPS):
        p = s.sigmoid()
        pull = sizes * p
        s -= (s + pull - wanted) / (1 + pull * (1 - p))
    return sign * s


def _classes_first(x: torch.Tensor) -> torch.Tensor:
    """A sum or a softmax over a few classes takes several times as long if they come last."""
    return x.movedim(-1, 0).contiguous()


def _label_weights(y: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
    """(N, K)."""
    return torch.where(y == PRESENT, weights[:, 1], weights[:, 0]) * (y != UNKNOWN)


def _wright_omega(x: torch.Tensor) -> torch.Tensor:
    """The u with u + log u = x: an estimate within 2 %, and one step of Newton's method.

    Only the absolute error of a tiny u matters. So this avoids `log1p` and `softplus`, which take ten times as long.
    """
    x = x.clamp(min=-40)
    soft = torch.maximum(x, x.clamp(max=20).exp_().add_(1).log_()).clamp_(min=1e-20)
    u = torch.addcdiv(soft, (1 + soft).log_().mul_(soft), 2 + soft, value=-1)
    return x.sub_(u.log()).add_(1).mul_(u).div_(u.add_(1))
