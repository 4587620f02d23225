"""What a cross-validated run of `logistic` converges to, solved in one place, which is many times as fast.

It has the method's candidates, penalties and choice. As in a run, only random labels validate. Unlike in a run, the
models of all folds learn from all chosen images, which can change the candidate that wins.
"""

from dataclasses import dataclass

import torch
from torch.nn import functional

from quorate.learning.linear.admm import BIAS_PENALTY, VARIANCE_FLOOR, Penalty
from quorate.learning.linear.folds import NO_FOLD, learns, votes
from quorate.learning.methods.logistic import Logistic
from quorate.schemas.splits import FOLDS

METHOD = Logistic(Logistic.Params())
STEPS, TOLERANCE, LONGEST_STEP = 40, 1e-3, 4.0


@dataclass(frozen=True)
class Kind:
    """The C candidates on one view of N features, along its R principal axes. The last axis is the bias.

    centre: (D,). axes: (D, R - 1). rows: (R, N). penalties: (C, 1, R). priors: (C, 1, 1).
    """

    centre: torch.Tensor
    axes: torch.Tensor
    rows: torch.Tensor
    penalties: torch.Tensor
    priors: torch.Tensor


def logits(
    x: torch.Tensor, y: torch.Tensor, may_test: torch.Tensor, zero_shot: torch.Tensor, others: torch.Tensor
) -> torch.Tensor:
    """Fit on N features with unit parts, and return the logits (M, K) of M others."""
    kinds = _both_kinds(x, zero_shot.shape[1])
    prior = _prior(x, zero_shot, kinds[0])
    kind, place = kinds[0], 0
    if may_test.any():
        folds = torch.where(may_test, (may_test.cumsum(dim=0) - 1) % FOLDS, NO_FOLD)
        scores = [_brier(kind, prior, y, folds) for kind in kinds]
        kind, found = min(zip(kinds, scores, strict=True), key=lambda pair: float(pair[1].min()))
        place = int(found.argmin())
    start = kind.priors[place] * prior
    (w,), _ = _solve(kind.rows, start[None], kind.penalties[place][None], y, torch.ones(1, 1, len(y)))
    weight = kind.axes @ w[:, :-1].T
    learned: torch.Tensor = others[:, : len(weight)] @ weight - kind.centre @ weight + w[:, -1]
    return learned + kind.priors[place] * _prior(others, zero_shot, kind).T


def _both_kinds(x: torch.Tensor, dim: int) -> list[Kind]:
    """Return the candidates on the whole feature, and those on the embedding."""
    variances = x.var(dim=0, correction=0).view(-1, dim)
    totals = variances.sum(dim=1, keepdim=True)
    pulls = torch.cat([totals[:1].expand(1, dim), dim * variances[1:] + VARIANCE_FLOOR * totals[1:]])
    inner = [(Penalty(penalty), METHOD.params.priors[0]) for penalty in METHOD.params.inner_penalties]
    return [_kind(x, len(pulls) * pulls.flatten(), inner), _kind(x[:, :dim], pulls[0], METHOD.grid)]


def _kind(x: torch.Tensor, pulls: torch.Tensor, grid: list[tuple[Penalty, float]]) -> Kind:
    """pulls: the plain penalty 1 on each number of the feature."""
    centre = x.mean(dim=0)
    scaled = (x - centre) * pulls.rsqrt()
    energies, vectors = torch.linalg.eigh((scaled @ scaled.T).double())
    is_kept = energies > 1e-6 * energies[-1]
    energies = energies[is_kept].float()
    vectors = vectors[:, is_kept].float()
    axes = pulls.rsqrt()[:, None] * (scaled.T @ (vectors / energies.sqrt()))
    rows = functional.pad((vectors * energies.sqrt()).T, (0, 0, 0, 1), value=1.0)
    penalties = torch.stack([penalty.plain + penalty.whitened * energies / len(x) for penalty, _ in grid])
    priors = torch.tensor([prior for _, prior in grid])
    return Kind(
        centre, axes, rows, functional.pad(penalties, (0, 1), value=BIAS_PENALTY)[:, None], priors[:, None, None]
    )


def _prior(x: torch.Tensor, zero_shot: torch.Tensor, kind: Kind) -> torch.Tensor:
    """The zero-shot logits (K, N), without those of the average training image."""
    dim = zero_shot.shape[1]
    return zero_shot @ (x[:, :dim] - kind.centre[:dim]).T


def _brier(kind: Kind, prior: torch.Tensor, y: torch.Tensor, folds: torch.Tensor) -> torch.Tensor:
    """Each candidate's score on the folds that its five models leave out."""
    count = len(kind.priors)
    weights = learns(folds)[:, 1:].T.float().repeat_interleave(count, dim=0)[:, None]
    starts = kind.priors.repeat(FOLDS, 1, 1) * prior
    _, found = _solve(kind.rows, starts, kind.penalties.repeat(FOLDS, 1, 1), y, weights)
    errors = (found.softmax(dim=1) - functional.one_hot(y, len(prior)).T).square().sum(dim=1)
    return torch.einsum("mcn,nm->c", errors.view(FOLDS, count, -1), votes(folds)[:, 0, 1:])


def _solve(
    rows: torch.Tensor, scores: torch.Tensor, penalties: torch.Tensor, y: torch.Tensor, weights: torch.Tensor
) -> tuple[torch.Tensor, torch.Tensor]:
    """The weights (C, K, R) and the logits (C, K, N), by the conjugate gradients of `own_model`. weights: (C, 1, N)."""
    targets = functional.one_hot(y, scores.shape[1]).T.float()
    curvatures = 0.1 / scores.shape[1] * rows.square().sum(dim=1) + penalties
    w = direction = previous = torch.zeros(*scores.shape[:2], len(rows))
    norm = torch.ones(len(scores), 1, 1)
    for _ in range(STEPS):
        p = scores.softmax(dim=1)
        gradient = (weights * (p - targets)) @ rows.T + penalties * w
        scaled = gradient / curvatures
        direction = scaled + (_dot(scaled, gradient - previous) / norm).clamp(min=0) * direction
        previous = gradient
        norm = _dot(scaled, gradient) + 1e-20
        change = direction @ rows
        slope = _dot(direction, gradient)
        curvature = _dot(weights * p * change, change - (p * change).sum(dim=1, keepdim=True)).clamp(min=0)
        longest = LONGEST_STEP / change.abs().amax(dim=(1, 2), keepdim=True)
        step = (slope / (curvature + _dot(penalties * direction, direction) + 1e-20)).clamp(-longest, longest)
        w = w - step * direction
        scores = scores - step * change
        if (step * slope <= TOLERANCE * (_dot(penalties * w, w) + TOLERANCE)).all():
            break
    return w, scores


def _dot(a: torch.Tensor, b: torch.Tensor) -> torch.Tensor:
    return (a * b).sum(dim=(1, 2), keepdim=True)
