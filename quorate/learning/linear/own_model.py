"""The model that an owner can have without a federation: logistic regression on its own frozen features.

Everything here is on the CPU and needs no random numbers. Scores are logits, or with several labels log-odds.
"""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass, fields
from functools import partial
from itertools import product

import torch
from torch.nn import functional

from quorate.compute.lasting_threads import stop_if_abandoned
from quorate.data._near_copies import evenly
from quorate.data.encoding.half_features import Rows, dense, embedding, in_chunks
from quorate.infra import activity
from quorate.learning.linear.inputs import BIAS_INPUT, Dual, Inputs, Orthogonal, Standardised, standardising
from quorate.learning.method import Examples
from quorate.learning.rare_classes import balanced_weights
from quorate.schemas.objective import PRESENT, UNKNOWN

PENALTIES = (0.03, 0.003, 0.0003, 0.3, 3.0)
CANDIDATES = (*product(PENALTIES, (1.0, 0.0)), (100.0, 1.0))
"""The L2 penalty, relative to the variance of the features, and the weight of the zero-shot head that it pulls to.
An owner without validation images takes the first. The last is next to zero-shot itself."""

_INNER_CANDIDATES = tuple(product((0.003, 0.0003, 0.03, 0.3), (1.0, 0.0)))
"""More candidates for features with statistics of inner blocks. The others then take only the embedding."""

_FEW = 1280
"""Up to so many images, features with statistics are solved through their Gram matrix. With more images and two
classes, that would be the slower way."""

_FINALISTS = 2
"""Of each kind, so many candidates go on from the sample to all images."""

NEGLIGIBLE = 0.02
"""A candidate with a smaller share is not fitted again."""

STEPS, TOLERANCE = 40, 1e-3
"""The solver stops after so many steps, or when a step lowers the loss by less than this share of the penalty."""

SETTLED = 0.1
"""A candidate stops before the others when a step is within this share of TOLERANCE, and the one before within all of
it. Strong penalties need few steps, but a single step can also be short by chance."""

LONGEST_STEP = 4.0
"""The most that a score may change in one step. Where the loss is flat, Newton's step is far too long."""

Solve = Callable[..., torch.Tensor]
"""`_solve` with the labels and the weights of some images."""


class OutOfTime(Exception):
    """The model could not be fitted before the task is due."""


@dataclass(frozen=True)
class Head:
    """A linear head on unit features, or a stack of them. weight: float32 (..., K, D). bias: (..., K)."""

    weight: torch.Tensor
    bias: torch.Tensor

    def __call__(self, x: torch.Tensor) -> torch.Tensor:
        """Raw features (N, D) -> scores (..., N, K)."""
        if not torch.is_tensor(x):  # HalfFeatures
            return torch.cat(list(map(self, in_chunks(x))), dim=-2)  # a loop would hold two chunks
        if self.weight.dim() == 2:
            return functional.normalize(x, dim=1) @ self.weight.mT + self.bias.unsqueeze(-2)
        scores = Head(self.weight.flatten(0, 1), self.bias.flatten())(x)  # one product is much faster
        return scores.view(len(x), *self.bias.shape).transpose(0, 1)


@dataclass(frozen=True)
class OwnModel:
    """head: fitted on training and validation images. validation: scores (N, K) of a fit that has not seen these."""

    head: Head
    validation: torch.Tensor


def fit_alone(
    train: Examples, val: Examples, zero_shot: torch.Tensor, *, balanced: bool = False, until: float = math.inf,
    sample: int | None = None, beside_val: Examples | None = None,
) -> OwnModel:  # fmt: skip
    """Weigh the candidates on the validation images, fit them again with these images, and average them.

    zero_shot: the weight (K, D) of the zero-shot head. balanced: all classes count the same.
    sample: with more than twice so many training images, only the best candidates on so many are weighed.
    beside_val: images that may only train, but belong with the validation images, such as those of the same patients.
    Only the last fit learns from them.
    Features that are longer than D have statistics of inner blocks, as methods with that trait get them.
    Raises OutOfTime when `time.monotonic` passes `until`.
    """
    fit = partial(_fit_both_kinds, zero_shot=zero_shot, balanced=balanced, until=until)
    candidates = _candidates(has_statistics=train.x.shape[1] > zero_shot.shape[1])
    beside = [beside_val] if beside_val else []
    if not len(val):
        heads = fit([train, *beside], candidates[:1])
        return OwnModel(Head(heads.weight[0], heads.bias[0]), torch.zeros(0, len(zero_shot)))
    if sample and len(train) > 2 * sample:
        few = val.select(evenly(len(val), 4 * sample))
        losses = brier(fit([train.select(evenly(len(train), sample))], candidates)(few.x), few.y, balanced)
        candidates = candidates[_finalists(candidates, losses)]
    first = fit([train], candidates)
    scores = first(val.x)
    shares = merit(brier(scores, val.y, balanced))
    kept = (shares > NEGLIGIBLE).nonzero()[:, 0]
    shares = shares[kept] / shares[kept].sum()
    heads = fit([train, val, *beside], candidates[kept], start=Head(first.weight[kept], first.bias[kept]))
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


def _candidates(*, has_statistics: bool) -> torch.Tensor:
    """Rows of a penalty, a prior, and 1 if the candidate takes the statistics. These come first."""
    inner = [(*candidate, 1.0) for candidate in _INNER_CANDIDATES if has_statistics]
    return torch.tensor([*inner, *((*other, 0.0) for other in CANDIDATES)])


def _finalists(candidates: torch.Tensor, losses: torch.Tensor) -> list[int]:
    """The places of the best candidates of each kind, with different penalties. More images may favour another one."""
    best = dict[tuple[float, float], int]()
    for place in losses.argsort(stable=True).tolist():
        penalty, _, kind = candidates[place].tolist()
        if sum(other == kind for _, other in best) < _FINALISTS:
            best.setdefault((penalty, kind), place)
    return sorted(best.values())


def _fit_both_kinds(
    parts: list[Examples], candidates: torch.Tensor, *, zero_shot: torch.Tensor, balanced: bool, until: float,
    start: Head | None = None,
) -> Head:  # fmt: skip
    """A head on the whole feature for each of `_candidates`. start: similar heads, which can save steps."""
    dim, first = zero_shot.shape[1], parts[0].x[:1][0]

    def widened(weight: torch.Tensor) -> torch.Tensor:  # all features have one length, and their embeddings length 1
        return functional.pad(weight * first.norm(), (0, len(first) - dim)) if len(first) > dim else weight

    y = torch.cat([part.y for part in parts])
    solve = partial(_solve, y=y, weights=image_weights(y, balanced), until=until)
    inner, others, heads = candidates[candidates[:, 2] == 1, :2], candidates[candidates[:, 2] == 0, :2], []
    if len(inner) and len(y) <= _FEW:
        heads.append(_fit_dense([part.x for part in parts], widened(zero_shot), inner, solve, dim))
    elif len(inner):
        near = start and Head(start.weight[: len(inner)], start.bias[: len(inner)])
        heads.append(_fit_many([part.x for part in parts], widened(zero_shot), inner, solve, dim=dim, start=near))
    if len(others):
        found = _fit_dense([embedding(part.x, dim) for part in parts], zero_shot, others, solve, dim)
        heads.append(Head(widened(found.weight), found.bias))
    return Head(torch.cat([head.weight for head in heads]), torch.cat([head.bias for head in heads]))


def _fit_dense(parts: list[Rows], zero_shot: torch.Tensor, candidates: torch.Tensor, solve: Solve, dim: int) -> Head:
    """A head for each candidate, from features that memory holds in float32. dim: of the embedding."""
    x = torch.cat([dense(part) for part in parts])
    functional.normalize(x, dim=1, out=x)  # in place, so that memory holds at most two copies of it
    centre = x.mean(dim=0)
    scores = zero_shot[:, :dim] @ x[:, :dim].T
    x -= centre
    scale = _scale(x, dim)
    x *= scale
    inputs = Dual(x) if len(x) <= x.shape[1] else Orthogonal(x)
    penalty, prior = candidates.T[:, :, None, None]
    learned, bias = inputs.weight_and_bias(solve(inputs, prior * scores, penalty))
    return _head(prior * zero_shot, scale * learned, bias, centre)


def _scale(centred: torch.Tensor, dim: int) -> torch.Tensor:
    """What to multiply features with, so that their variances add up to about 1. Each statistic gets the same."""
    variances = torch.stack([x.square().sum(dim=0) for x in in_chunks(centred, 64)]).sum(dim=0) / len(centred)
    return standardising(variances, dim) if len(variances) > dim else variances.sum().clamp(min=1e-4).rsqrt()


def _fit_many(
    parts: list[torch.Tensor], zero_shot: torch.Tensor, candidates: torch.Tensor, solve: Solve,
    *, dim: int, start: Head | None,
) -> Head:  # fmt: skip
    """The regression of `_fit_dense`, for features with statistics of more images than a Gram matrix is worth."""
    inputs = Standardised(parts, dim)
    penalty, prior = candidates.T[:, :, None, None]
    scores = prior * torch.cat([Head(zero_shot, torch.zeros(len(zero_shot)))(x).T for x in parts], dim=1)
    first = None
    if start:
        learned = start.weight - prior * zero_shot
        bias = (start.bias + learned @ inputs.centre) / BIAS_INPUT
        first = torch.cat([learned / inputs.scale, bias[..., None]], dim=2)
        scores += inputs.times(first)
    learned, bias = inputs.weight_and_bias(solve(inputs, scores, penalty, start=first))
    return _head(prior * zero_shot, inputs.scale * learned, bias, inputs.centre)


def _head(prior: torch.Tensor, learned: torch.Tensor, bias: torch.Tensor, centre: torch.Tensor) -> Head:
    """The head on unit features, from what was learned on centred ones."""
    return Head(prior + learned, BIAS_INPUT * bias - learned @ centre)


@dataclass(frozen=True)
class _Loss:
    """The weighted cross-entropy of scores (C, K, N). With the classes last, a softmax would take 20 times as long.

    targets: (K, N). weights: (K, N) or (1, N). is_exclusive: each image has one class.
    """

    targets: torch.Tensor
    weights: torch.Tensor
    is_exclusive: bool

    def probabilities(self, scores: torch.Tensor) -> torch.Tensor:
        return scores.softmax(dim=1) if self.is_exclusive else scores.sigmoid()

    def errors(self, p: torch.Tensor) -> torch.Tensor:
        """The gradient at these probabilities."""
        return (p - self.targets).mul_(self.weights)

    def curvature(self, p: torch.Tensor, change: torch.Tensor) -> torch.Tensor:
        """The second derivative along a change of the scores: (C, 1, 1)."""
        moved = p * change
        deviation = change - (moved.sum(dim=1, keepdim=True) if self.is_exclusive else moved)
        return _dot(moved.mul_(self.weights), deviation).clamp(min=0)


@dataclass
class _Search:
    """Preconditioned conjugate gradients (Polak-Ribière), with one Newton step along each direction.

    Each tensor has a row for each candidate that is still being solved. places: of these among all candidates.
    size: |w|². gradient, norm, direction: of the last step. change: the scores of its direction.
    gain, earlier_gain: how much the last two steps lowered the loss, as a share of the penalty.
    """

    places: torch.Tensor
    penalty: torch.Tensor
    scores: torch.Tensor
    w: torch.Tensor
    size: torch.Tensor
    gradient: torch.Tensor
    norm: torch.Tensor
    direction: torch.Tensor
    change: torch.Tensor
    gain: torch.Tensor
    earlier_gain: torch.Tensor

    @classmethod
    def at(cls, w: torch.Tensor | None, scores: torch.Tensor, penalty: torch.Tensor) -> "_Search":
        zero = torch.zeros_like(penalty)
        w = zero if w is None else w
        unknown = zero + math.inf
        return cls(torch.arange(len(w)), penalty, scores, w, _dot(w, w), zero, zero + 1, zero, zero, unknown, unknown)

    @property
    def settled(self) -> torch.Tensor:
        return ((self.gain <= SETTLED * TOLERANCE) & (self.earlier_gain <= TOLERANCE)).flatten()

    def only(self, rows: torch.Tensor) -> "_Search":
        return _Search(*(getattr(self, field.name).index_select(0, rows) for field in fields(self)))

    def advance(self, inputs: Inputs, loss: _Loss) -> None:
        """Take a step."""
        p = loss.probabilities(self.scores)
        self._turn(inputs, inputs.transposed_times(loss.errors(p)).addcmul_(self.penalty, self.w))
        along = inputs.covector(self.direction, self.change)
        slope = _dot(along, self.gradient)
        length = _dot(along, self.direction).clamp(min=0)
        curvature = loss.curvature(p, self.change) + self.penalty * length
        longest = LONGEST_STEP / self.change.abs().amax(dim=(1, 2), keepdim=True)
        step = (slope / (curvature + 1e-20)).clamp(-longest, longest)
        self.size = (self.size + step * (step * length - 2 * _dot(along, self.w))).clamp(min=0)
        self.w = torch.addcmul(self.w, step, self.direction, value=-1)
        self.scores.addcmul_(step, self.change, value=-1)
        self.earlier_gain = self.gain
        self.gain = step * slope / (self.penalty * self.size + TOLERANCE)

    def _turn(self, inputs: Inputs, gradient: torch.Tensor) -> None:
        """Choose the next direction."""
        scaled, scores = inputs.preconditioned(gradient, 0.1 / gradient.shape[1], self.penalty)
        along = inputs.covector(scaled, scores)
        momentum = (_dot(along, gradient - self.gradient) / self.norm).clamp(min=0)
        self.norm = _dot(along, gradient).abs() + 1e-20
        self.gradient = gradient
        self.direction = scaled.addcmul_(momentum, self.direction)
        self.change = scores.addcmul_(momentum, self.change)


@torch.inference_mode()  # with few images, most of the time goes into calling torch
def _solve(
    inputs: Inputs, scores: torch.Tensor, penalty: torch.Tensor,
    *, y: torch.Tensor, weights: torch.Tensor, until: float, start: torch.Tensor | None = None,
) -> torch.Tensor:  # fmt: skip
    """The w (C, K, R) that minimises the cross-entropy + penalty |w|² / 2, for C candidates at once.

    scores: (C, K, N), at the start; they are overwritten. penalty: (C, 1, 1). weights: (N,).
    start: the first w, by default zeros. `Dual` takes none.
    """
    loss = _Loss(indicators(y, scores.shape[1]).T.contiguous(), (weights * known(y).T).contiguous(), y.dim() == 1)
    search = _Search.at(start, scores, penalty)
    solved = dict[int, torch.Tensor]()
    for _ in activity.counting("fitting its own model", range(STEPS), STEPS):
        stop_if_abandoned()
        if time.monotonic() > until:
            raise OutOfTime
        search.advance(inputs, loss)
        if (search.gain <= TOLERANCE).all():
            break
        if (settled := search.settled).any():
            solved.update(zip(search.places[settled].tolist(), search.w[settled], strict=True))
            search = search.only((~settled).nonzero()[:, 0])
    solved.update(zip(search.places.tolist(), search.w, strict=True))
    return torch.stack([solved[place] for place in sorted(solved)])


def _dot(a: torch.Tensor, b: torch.Tensor) -> torch.Tensor:
    return (a * b).sum(dim=(1, 2), keepdim=True)
