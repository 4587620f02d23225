"""The model that an owner can have without a federation: logistic regression on its own frozen features.

Everything here is on the CPU and needs no random numbers. Scores are logits, or with several labels log-odds.
"""

import math
import time
from dataclasses import dataclass
from itertools import product

import torch
from torch.nn import functional

from quorate.schemas.objective import PRESENT, UNKNOWN
from quorate.workers.method import Examples
from quorate.workers.rare_classes import balanced_weights

PENALTIES = (0.03, 0.003, 0.0003, 0.3, 3.0)
CANDIDATES = (*product(PENALTIES, (1.0, 0.0)), (100.0, 1.0))
"""The L2 penalty, relative to the variance of the features, and the weight of the zero-shot head that it pulls to.
An owner without validation images takes the first. The last is next to zero-shot itself."""

_INNER_CANDIDATES = tuple(product((0.003, 0.0003, 0.03, 0.3), (1.0, 0.0)))
"""More candidates for features with statistics of inner blocks. The others then take only the embedding."""

_VARIANCE_FLOOR = 0.1
"""What is added to the variance of a statistic before it is standardised, as a share of the mean variance."""

_MOST_AXES = 1024
"""Principal axes of features with statistics come from at most so many images, which bounds the time to find them."""

NEGLIGIBLE = 0.02
"""A candidate with a smaller share is not fitted again."""

BIAS_INPUT = 1.0
"""The constant feature whose weight is the bias. Its penalty keeps the scores of absent classes finite."""

STEPS, TOLERANCE = 40, 1e-3
"""The solver stops after so many steps, or when a step lowers the loss by less than this share of the penalty."""

LONGEST_STEP = 4.0
"""The most that a score may change in one step. Where the loss is flat, Newton's step is far too long."""


class OutOfTime(Exception):
    """The model could not be fitted before the task is due."""


@dataclass(frozen=True)
class Head:
    """A linear head on unit features, or a stack of them. weight: float32 (..., K, D). bias: (..., K)."""

    weight: torch.Tensor
    bias: torch.Tensor

    def __call__(self, x: torch.Tensor) -> torch.Tensor:
        """Raw features (N, D) -> scores (..., N, K)."""
        return functional.normalize(x, dim=1) @ self.weight.mT + self.bias.unsqueeze(-2)


@dataclass(frozen=True)
class OwnModel:
    """head: fitted on training and validation images. validation: scores (N, K) of a fit that has not seen these."""

    head: Head
    validation: torch.Tensor


def fit_alone(
    train: Examples, val: Examples, zero_shot: torch.Tensor, *, balanced: bool = False, until: float = math.inf
) -> OwnModel:
    """Weigh the candidates on the validation images, fit them again with these images, and average them.

    zero_shot: the weight (K, D) of the zero-shot head. balanced: all classes count the same.
    Features that are longer than D have statistics of inner blocks, as methods with that trait get them.
    Raises OutOfTime when `time.monotonic` passes `until`.
    """
    has_statistics = train.x.shape[1] > zero_shot.shape[1]
    fit = _fit_both_kinds if has_statistics else _fit
    candidates = _candidates_of_both_kinds() if has_statistics else torch.tensor(CANDIDATES)
    scores = (
        fit([train], zero_shot, candidates, balanced, until)(val.x) if len(val) else torch.zeros(1, 0, len(zero_shot))
    )
    shares = merit(brier(scores, val.y, balanced))
    kept = (shares > NEGLIGIBLE).nonzero()[:, 0]
    shares = shares[kept] / shares[kept].sum()
    heads = fit([train, val], zero_shot, candidates[kept], balanced, until)
    weight, bias, validation = (torch.tensordot(shares, t, dims=1) for t in (heads.weight, heads.bias, scores[kept]))
    return OwnModel(Head(weight, bias), validation)


def merit(losses: torch.Tensor) -> torch.Tensor:
    """The share of each candidate in an average, from its summed Brier score.

    With many validation images the best one gets nearly all. With few it is mostly the luckiest, and others count too.
    """
    return (-losses).softmax(dim=0)


def brier(scores: torch.Tensor, y: torch.Tensor, balanced: bool) -> torch.Tensor:
    """The squared error of the probabilities, summed over images and classes: scores (..., N, K) -> (...)."""
    errors = (_probabilities(scores, y) - indicators(y, scores.shape[-1])) * known(y)
    return errors.square().sum(dim=-1) @ image_weights(y, balanced)


def indicators(y: torch.Tensor, classes: int) -> torch.Tensor:
    """1 where an image has a class: float32 (N, K)."""
    return (functional.one_hot(y, classes) if y.dim() == 1 else y == PRESENT).float()


def known(y: torch.Tensor) -> torch.Tensor:
    """Return 0 where one of several labels is unknown, and else 1: float32 (N, K), or (N, 1) for classes."""
    return torch.ones(len(y), 1) if y.dim() == 1 else (y != UNKNOWN).float()


def image_weights(y: torch.Tensor, balanced: bool) -> torch.Tensor:
    """How much each image counts: float32 (N,), with mean 1."""
    return len(y) * balanced_weights(y).float() if balanced else torch.ones(len(y))


def _probabilities(scores: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
    return scores.softmax(dim=-1) if y.dim() == 1 else scores.sigmoid()


def _fit(
    parts: list[Examples], zero_shot: torch.Tensor, candidates: torch.Tensor, balanced: bool, until: float
) -> Head:
    """A head for each candidate, solved along the principal axes of the images: few images have few of them."""
    x, y = functional.normalize(torch.cat([part.x for part in parts]), dim=1), torch.cat([part.y for part in parts])
    centre, scores = x.mean(dim=0), x @ zero_shot.T
    x -= centre  # each step replaces x, so that memory holds at most two copies of it
    axes = _principal_axes(x) / x.square().sum(dim=1).mean().sqrt().clamp(min=0.01)
    x = x @ axes.T
    x = functional.pad(x, (0, 1), value=BIAS_INPUT)
    penalty, prior = candidates.T[:, :, None, None]
    solved = _solve(x, prior * scores, y, image_weights(y, balanced)[:, None], penalty, until=until)
    learned = solved[:, :-1].mT @ axes
    return Head(prior * zero_shot + learned, BIAS_INPUT * solved[:, -1] - learned @ centre)


def _candidates_of_both_kinds() -> torch.Tensor:
    """Rows of a penalty, a prior, and 1 if the candidate takes the statistics. These come first."""
    return torch.tensor([*((*inner, 1.0) for inner in _INNER_CANDIDATES), *((*other, 0.0) for other in CANDIDATES)])


def _fit_both_kinds(
    parts: list[Examples], zero_shot: torch.Tensor, candidates: torch.Tensor, balanced: bool, until: float
) -> Head:
    """A head on the whole feature for each of `_candidates_of_both_kinds`."""
    dim, first = zero_shot.shape[1], parts[0].x[0]

    def widened(weight: torch.Tensor) -> torch.Tensor:  # all features have one length, and their embeddings length 1
        return functional.pad(weight * first.norm(), (0, len(first) - dim))

    inner, others, heads = candidates[candidates[:, 2] == 1, :2], candidates[candidates[:, 2] == 0, :2], []
    if len(inner):
        heads.append(_fit_standardised(parts, widened(zero_shot), inner, balanced, until=until, dim=dim))
    if len(others):
        found = _fit([Examples(part.x[:, :dim], part.y) for part in parts], zero_shot, others, balanced, until)
        heads.append(Head(widened(found.weight), found.bias))
    return Head(torch.cat([head.weight for head in heads]), torch.cat([head.bias for head in heads]))


def _fit_standardised(
    parts: list[Examples], zero_shot: torch.Tensor, candidates: torch.Tensor, balanced: bool, *, until: float, dim: int
) -> Head:
    """As `_fit`, with the same variance for each statistic. dim: of the embedding, which is scaled as a whole.

    If the axes come from a sample of the images, what lies outside of them is an input too.
    """
    x, y = functional.normalize(torch.cat([part.x for part in parts]), dim=1), torch.cat([part.y for part in parts])
    centre, scores = x.mean(dim=0), x @ zero_shot.T
    x -= centre
    scale = _standardising(x.square().mean(dim=0), dim)
    x *= scale
    sample = x[:: math.ceil(len(x) / _MOST_AXES)]
    axes, is_sampled = _axes_of_few(sample), len(sample) < len(x)
    inputs = x @ axes.T
    inputs = torch.cat([inputs, x.addmm_(inputs, axes, alpha=-1)], dim=1) if is_sampled else inputs
    inputs = functional.pad(inputs, (0, 1), value=BIAS_INPUT)
    penalty, prior = candidates.T[:, :, None, None]
    solved = _solve(inputs, prior * scores, y, image_weights(y, balanced)[:, None], penalty, until=until)
    along, outside = solved[:, : len(axes)].mT, solved[:, len(axes) : -1].mT
    learned = scale * (outside + (along - outside @ axes.T) @ axes if is_sampled else along @ axes)
    return Head(prior * zero_shot + learned, BIAS_INPUT * solved[:, -1] - learned @ centre)


def _standardising(variances: torch.Tensor, dim: int) -> torch.Tensor:
    """A factor for each number of a feature, after which their variances add up to about 1."""
    embedding, statistics = variances[:dim], variances[dim:]
    variances = torch.cat([embedding.mean().expand(dim), statistics + _VARIANCE_FLOOR * statistics.mean()])
    return (len(variances) * variances).clamp(min=1e-4).rsqrt()


def _axes_of_few(x: torch.Tensor) -> torch.Tensor:
    """The principal axes of fewer images than features: (N, D) -> at most N orthonormal rows."""
    x = x.double()
    values, vectors = torch.linalg.eigh(x @ x.T)
    kept = values > 1e-8
    axes: torch.Tensor = (vectors[:, kept] / values[kept].sqrt()).T @ x
    return axes.float()


def _principal_axes(x: torch.Tensor) -> torch.Tensor:
    """(N, D) -> orthonormal rows (min(N, D), D)."""
    if len(x) > x.shape[1]:
        x = x.T @ x
    axes: torch.Tensor = torch.linalg.svd(x.double().T, full_matrices=False).U.T
    return axes.float()


def _solve(
    inputs: torch.Tensor, scores: torch.Tensor, y: torch.Tensor, weights: torch.Tensor, penalty: torch.Tensor,
    *, until: float,
) -> torch.Tensor:  # fmt: skip
    """The w (C, R, K) that minimises cross-entropy(scores + inputs @ w) + penalty |w|² / 2, for C candidates at once.

    Preconditioned conjugate gradients (Polak-Ribière), with one Newton step along each direction.
    inputs: (N, R), with orthogonal columns. scores: (C, N, K). weights: (N, 1). penalty: (C, 1, 1).
    """
    targets, energy = indicators(y, scores.shape[-1]), inputs.square().sum(dim=0)[:, None]
    weights = weights * known(y)
    w = direction = previous = scores.new_zeros(len(scores), inputs.shape[1], scores.shape[-1])
    norm = torch.ones_like(penalty)
    for _ in range(STEPS):
        if time.monotonic() > until:
            raise OutOfTime
        p = _probabilities(scores, y)
        gradient = inputs.T @ (weights * (p - targets)) + penalty * w
        scaled = gradient / (energy * (0.1 / scores.shape[-1]) + penalty)
        momentum = (_dot(scaled, gradient - previous) / norm).clamp(min=0)
        direction, previous, norm = scaled + momentum * direction, gradient, _dot(scaled, gradient) + 1e-20
        change, slope = inputs @ direction, _dot(direction, gradient)
        expected = (p * change).sum(dim=-1, keepdim=True) if y.dim() == 1 else p * change
        curvature = _dot(weights * p * change, change - expected).clamp(min=0) + penalty * _dot(direction, direction)
        longest = LONGEST_STEP / change.abs().amax(dim=(1, 2), keepdim=True)
        step = (slope / (curvature + 1e-20)).clamp(-longest, longest)
        w, scores = w - step * direction, scores - step * change
        if (step * slope <= TOLERANCE * (penalty * _dot(w, w) + TOLERANCE)).all():
            break
    return w


def _dot(a: torch.Tensor, b: torch.Tensor) -> torch.Tensor:
    return (a * b).sum(dim=(1, 2), keepdim=True)
