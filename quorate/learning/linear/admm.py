"""Penalised logistic regression by ADMM on sums: the client's step and the server's fit.

Each image has a row z = (f / |f|, 1) and target logits t. The server fits the head to the targets by ridge regression,
for which the sums Z^T Z and Z^T T suffice. A client then moves the targets of its images by a proximal step of the
cross-entropy. This is ADMM in its Douglas-Rachford form, and its fixed point is the penalised logistic regression.

A feature may have several parts. Each part then has its own row, head and targets, and the logits are the mean over the
parts. The fixed point is still the regression on the whole feature, but the server needs Z^T Z only within each part.
With seven parts that is a seventh of the bytes, and a fiftieth of the work to solve. Boyd et al. call this splitting
across features (Distributed Optimization and Statistical Learning via ADMM, section 8.3).

With cross-validation, all models of `folds` share Z^T Z. An image that a model leaves out has no loss there, so
its targets only follow that model's logits, and its label has no effect. The same holds for a label that is unknown.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from functools import partial
from itertools import chain, product
from typing import NamedTuple

import torch
from torch.nn import functional

from quorate.compute.lasting_threads import side_by_side
from quorate.compute.tensors import Tensors, generator
from quorate.data.encoding.half_features import CHUNK, dense, parts_of
from quorate.data.encoding.lazy_images import select
from quorate.learning.linear import losses
from quorate.learning.linear.folds import learns, votes
from quorate.learning.linear.inputs import lower_gram
from quorate.learning.method import Examples
from quorate.learning.methods._moments import mean_and_covariance, triangle

PRODUCTS, TARGETS, CANDIDATES, SCORES = "products", "targets", "candidates", "scores"
"""Tensors of each part: the sum Z^T T, the targets (N, C, K), and the heads (K, C, D + 1) with the bias last. SCORES
are the summed Brier scores of the C candidates."""

RELAXATION = 1.6
"""The length of a step. ADMM converges for any below 2."""

BIAS_PENALTY = 0.1
"""On the logits of the average image. It keeps a class without training images possible."""

MIN_VARIANCE = 1e-4
ROUNDING = 1.2e-7
"""How far float32 can move an eigenvalue of Z^T Z, per image. With a smaller penalty the steps could diverge."""

VARIANCE_FLOOR = 0.1
"""What is added to the variance of a number before it is standardised, as a share of the mean variance."""

COLUMNS = 128
"""A job on the CPU takes as many candidates as have about so many logits per image. So one owner uses all threads."""

BLOCK = 2**17
"""Logits that take their proximal step at a time on the CPU. Beyond its cache, the step takes three times as long."""

MIXTURES = 64
"""With more than twice so many classes, `turned` judges so many random mixtures. That is off by a few percent."""

SMALL_SET = 2000
"""Training images. The default of `rounds.tolerance` was chosen on smaller sets."""


Parts = Sequence[torch.Tensor]
"""One tensor for each part of the feature."""


@dataclass(frozen=True)
class Penalty:
    """plain: on the squared weights, times the features' total variance. whitened: on the variance of the logits."""

    plain: float = 3e-5
    whitened: float = 0.0

    @property
    def rho(self) -> float:
        """ADMM's weight, which only affects its speed. With these values 20 rounds suffice."""
        return 0.04 if self.whitened else float(0.1 * self.plain**0.3)

    def diagonal(self, variances: torch.Tensor, images: torch.Tensor, *, standardised: bool) -> torch.Tensor:
        """The plain penalty of each weight (D + 1,), for features with these variances (D,). The bias has none.

        standardised: it acts as if each number of the feature had the same variance.
        """
        variance = variances.sum().clamp(min=MIN_VARIANCE)
        if standardised:
            variance = len(variances) * variances.clamp(min=0) + VARIANCE_FLOOR * variance
        plain = self.plain * variance + self.rho * ROUNDING * images
        return functional.pad(plain.expand_as(variances), (0, 1))


class Regression:
    """Fits one part's head to any targets: the W with the least rho |Z W - T|^2 + penalty(W - prior W0).

    It keeps a factored matrix for each penalty. gram: Z^T Z. start: W0, (K, D + 1). With several models, K is the
    number of classes times that of models. step: divides rho; the clients must multiply their loss by it.
    """

    def __init__(
        self, gram: torch.Tensor, start: torch.Tensor, penalties: Sequence[Penalty],
        *, standardised: bool, step: float = 1.0,
    ) -> None:  # fmt: skip
        self.gram, self.start, self.step, self._systems = gram, start, step, []
        images, (_, covariance) = gram[-1, -1], mean_and_covariance(gram)
        on_bias = BIAS_PENALTY * torch.outer(gram[-1] / images, gram[-1] / images)
        for penalty in penalties:
            rho = penalty.rho / step
            plain = penalty.diagonal(covariance.diagonal(), images, standardised=standardised)
            pulled = start * plain
            matrix = torch.add(on_bias, gram, alpha=rho)
            matrix.diagonal().add_(plain)
            if penalty.whitened:
                matrix[:-1, :-1].add_(covariance, alpha=penalty.whitened)
                pulled[:, :-1].addmm_(start[:, :-1], covariance, alpha=penalty.whitened)
            self._systems.append((rho, pulled, _factored(matrix)))

    def heads(self, products: torch.Tensor, priors: Sequence[float]) -> torch.Tensor:
        """The W of each pair of a penalty and a prior, from its Z^T T. Both are (K, C, D + 1)."""
        heads, weights = [], torch.tensor(priors, dtype=torch.float64)
        for (rho, pulled, solve), some in zip(self._systems, torch.split(products, len(priors), 1), strict=True):
            wanted = rho * some + weights[:, None] * pulled[:, None]
            heads.append(solve(wanted.flatten(0, 1).T).T.reshape(wanted.shape))
        return torch.cat(heads, dim=1)


def _factored(matrix: torch.Tensor) -> Callable[[torch.Tensor], torch.Tensor]:
    """What solves equations with a symmetric matrix. Cholesky is twice as fast as LU, but fails if it is indefinite."""
    lower, failed = torch.linalg.cholesky_ex(matrix)
    if failed:
        return partial(torch.linalg.lu_solve, *torch.linalg.lu_factor_ex(matrix)[:2])
    solve = torch.linalg.solve_triangular
    return lambda wanted: solve(lower.T, solve(lower, wanted, upper=False), upper=True)


class Step(NamedTuple):
    """products: their change. targets: all of them. errors: the Brier errors (N, C) of the heads before the step."""

    products: Tensors
    targets: Tensors
    errors: torch.Tensor


@dataclass(frozen=True)
class Solver:
    """Trains a candidate for each pair of a penalty and a weight of the prior, on the first parts of the features.

    widths: of these parts. The first is the embedding; the others are standardised. prefix: of its tensors' names.
    regressions: the last ones that it made, which only save time. The moments change only when a new client counts.
    models: how often it trains all candidates, which then follow each other model by model (see `folds`).
    """

    penalties: tuple[Penalty, ...]
    priors: tuple[float, ...]
    widths: tuple[int, ...]
    prefix: str = ""
    regressions: dict[str, Regression] = field(default_factory=dict, compare=False)
    models: int = 1

    @property
    def grid(self) -> list[tuple[Penalty, float]]:
        """The penalty and the prior of each candidate of one model."""
        return list(product(self.penalties, self.priors))

    @property
    def count(self) -> int:
        """The candidates of all models."""
        return self.models * len(self.grid)

    @property
    def scores(self) -> str:
        """The name of its scores."""
        return self.prefix + SCORES

    def names(self, kind: str) -> list[str]:
        """The name of each part's tensor of one kind, e.g. `inner_blocks.0.targets`."""
        return [f"{self.prefix}{part}.{kind}" for part in range(len(self.widths))] if self.prefix else [kind]

    def shapes(self, classes: int) -> list[tuple[int, int, int]]:
        """Of each part's heads and products."""
        return [(classes, self.count, width + 1) for width in self.widths]

    def first_heads(self, start: Parts) -> Parts:
        """The candidates of version 0: each is its prior. start: as for `Regression`; priors are its multiples."""
        heads = (torch.stack([prior * head for _, prior in self.grid], dim=1) for head in start)
        return [head.view(-1, self.count, head.shape[2]) for head in heads]

    def advance(
        self, heads: Parts, examples: Examples, places: torch.Tensor, weights: torch.Tensor, kept: Tensors,
        *, folds: torch.Tensor | None = None, dtype: torch.dtype = torch.float32,
    ) -> Step:  # fmt: skip
        """Move the targets of some images one step.

        places: of these images among the targets. weights: of each class in the loss. kept: the targets so far, if any.
        folds: of the images that have targets. Without them, all models learn from all images. dtype: of the sums.
        The last column adds float32 targets exactly, so the zero bits of its total do not depend on the owners.
        """
        names, (classes, count, _) = self.names(TARGETS), heads[0].shape
        old = [kept[name] if kept else heads[0].new_zeros(len(examples), count, classes) for name in names]
        new, changes = [t.clone() for t in old], [torch.zeros_like(head, dtype=torch.float64) for head in heads]
        errors = weights.new_zeros(len(old[0]), count, dtype=dtype)

        def of_group(rows: Parts, y: torch.Tensor, some: torch.Tensor, group: slice) -> tuple[slice, Parts]:
            logits = _logits(rows, heads, group)
            errors[some, group] = _brier_errors(logits, y, weights.to(dtype))
            before = torch.stack([t[some, group] for t in old])
            learning = self._learns(folds, some)[:, group]
            after = self._step(before if kept else logits, logits, y, weights, learning=learning, group=group)
            for targets, own in zip(new, after, strict=True):
                targets[some, group] = own
            steps = (one.double().sub_(other) for one, other in zip(after, before, strict=True))
            return group, [torch.einsum("nck,nd->kcd", step, z.double()) for step, z in zip(steps, rows, strict=True)]

        def of_chunk(images: Examples, some: torch.Tensor) -> list[tuple[slice, Parts]]:
            return _for_groups(partial(of_group, _rows(images.x, self.widths), images.y, some), heads)

        pairs = zip(_split(examples), torch.split(places, CHUNK), strict=True)
        of_chunks = _computed((partial(of_chunk, *pair) for pair in pairs), weights.device)
        for group, of_parts in chain.from_iterable(of_chunks):
            for change, more in zip(changes, of_parts, strict=True):
                change[:, group].add_(more)
        sent = dict(zip(self.names(PRODUCTS), (change.to(dtype).contiguous() for change in changes), strict=True))
        return Step(sent, dict(zip(names, new, strict=True)), errors[places])

    def brier_errors(self, heads: Parts, examples: Examples, weights: torch.Tensor) -> torch.Tensor:
        """The weighted squared error of each candidate's probabilities: (N, C), in the type of the weights."""

        def of_group(rows: Parts, y: torch.Tensor, group: slice) -> torch.Tensor:
            return _brier_errors(_logits(rows, heads, group), y, weights)

        of_chunks = (_for_groups(partial(of_group, *chunk), heads) for chunk in chunks(examples, self.widths))
        return torch.cat([torch.cat(of_groups, dim=1) for of_groups in of_chunks])

    def voted(self, errors: torch.Tensor, folds: torch.Tensor) -> torch.Tensor:
        """The sums of the errors of images in these folds, for each choice of `folds.votes` in place of each model."""
        return (votes(folds).to(errors) @ errors.view(len(folds), self.models, len(self.grid))).flatten(1).sum(dim=0)

    def fit(self, grams: Parts, sums: Tensors, start: Parts, step: float = 1.0) -> Parts:
        """The candidates that fit the targets best. grams: Z^T Z of each part. start: as for `first_heads`."""
        pairs = enumerate(self.names(PRODUCTS))
        return list(side_by_side(partial(self._fit, i, grams[i], sums[name], start[i], step) for i, name in pairs))

    def _fit(self, part: int, gram: torch.Tensor, sums: torch.Tensor, start: torch.Tensor, step: float) -> torch.Tensor:
        name = self.names(PRODUCTS)[part]
        known = self.regressions.get(name)
        if not (known and known.step == step and known.gram.equal(gram) and known.start.equal(start)):
            known = self.regressions[name] = Regression(gram, start, self.penalties, standardised=part > 0, step=step)
        return known.heads(sums.reshape(-1, len(self.grid), len(gram)), self.priors).float().reshape(sums.shape)

    def _learns(self, folds: torch.Tensor | None, places: torch.Tensor) -> torch.Tensor:
        """Whether each candidate learns from the images at these places: bool (N, C)."""
        if folds is None:
            return places.new_ones(len(places), self.count, dtype=torch.bool)
        return learns(folds[places]).repeat_interleave(len(self.grid), dim=1)

    def _step(
        self, targets: torch.Tensor, logits: torch.Tensor, y: torch.Tensor, weights: torch.Tensor,
        *, learning: torch.Tensor, group: slice,
    ) -> torch.Tensor:  # fmt: skip
        """The next targets (parts, N, C, K) of a group. logits: what the server has made of the present ones.

        The loss sees only the mean over the parts, so its proximal step moves all parts by the same amount.
        """
        rho = logits.new_tensor([[penalty.rho] for penalty, _ in self.grid * self.models])[group]
        reflected = 2 * logits - targets
        mean = reflected.mean(dim=0)
        size = max(1, BLOCK // mean.shape[1:].numel() if mean.is_cpu else len(y))
        blocks = zip(torch.split(mean, size), torch.split(y, size), strict=True)
        moved = torch.cat([losses.proximal_step(*block, weights, rho) for block in blocks])
        moved = torch.where(learning[:, :, None], moved, mean)
        return reflected.sub_(mean).add_(moved).sub_(logits).mul_(RELAXATION).add_(targets)


def turned(before: Parts, after: Parts, grams: Parts, *, are_labels: bool = False) -> torch.Tensor:
    """For each candidate, the sine of the angle between its logits of all training images before and after: (C,).

    So neither a common factor of the logits counts, which the temperature undoes, nor a shift of all classes.
    are_labels: the logits are those of several labels. Each label's mean over the images is then taken out instead.
    It is large for a rare label, and would hide how the order of the images changes.
    """
    classes = len(before[0])
    mixtures = torch.randn(MIXTURES, classes, generator=generator(0, "mixtures")).sign()
    if not are_labels:
        mixtures -= mixtures.mean(dim=1, keepdim=True)

    def of_part(old: torch.Tensor, new: torch.Tensor, gram: torch.Tensor) -> torch.Tensor:
        if classes > 2 * MIXTURES:
            old, new = (torch.tensordot(mixtures.to(head.dtype), head, dims=1) for head in (old, new))
        heads = torch.stack([old, new]).double()
        if are_labels:
            heads[..., -1] -= heads @ gram[-1] / gram[-1, -1]
        else:
            heads -= heads.mean(dim=1, keepdim=True)
        return torch.einsum("akcd,bkcd->cab", heads @ gram, heads)

    products = torch.zeros(before[0].shape[1], 2, 2, dtype=torch.float64)
    for more in side_by_side(partial(of_part, *part) for part in zip(before, after, grams, strict=False)):
        products += more
    squared_cosine = products[:, 0, 1].square() / (products[:, 0, 0] * products[:, 1, 1]).clamp(min=1e-30)
    return (1 - squared_cosine).clamp(min=0).sqrt()


def precision_for(gram: torch.Tensor) -> float:
    """How many times as precisely as for a small set the solver must converge. gram: Z^T Z of the training images.

    The steps turn the heads about as far with any number of images. But the penalties count for less against more
    images, so the solution is further away, and many small steps still improve the model.
    """
    return max(1.0, float(gram[-1, -1]) / SMALL_SET)


def chunks(
    examples: Examples, widths: Sequence[int], dtype: torch.dtype = torch.float32
) -> Iterator[tuple[Parts, torch.Tensor]]:
    """The rows z of each part, and the labels, of CHUNK images at a time."""
    return ((_rows(images.x, widths, dtype), images.y) for images in _split(examples))


def second_moments(examples: Examples, widths: Sequence[int], dtype: torch.dtype = torch.float32) -> Parts:
    """The upper triangle of each part's Z^T Z."""
    grams = [examples.y.new_zeros(width + 1, width + 1, dtype=torch.float64) for width in widths]
    for rows, _ in chunks(examples, widths, dtype):
        for gram, more in zip(grams, _computed((partial(_gram, z) for z in rows), examples.y.device), strict=True):
            gram.add_(more)
    return [triangle(gram).to(dtype) for gram in grams]


def _gram(z: torch.Tensor) -> torch.Tensor:
    """Z^T Z, of which only the upper triangle is valid."""
    return lower_gram(z.double().T).T


def _for_groups[T](job: Callable[[slice], T], heads: Parts) -> list[T]:
    """The results of a job for each group of candidates. The groups do not depend on the number of threads."""
    classes, count, _ = heads[0].shape
    size = max(1, COLUMNS // classes) if heads[0].is_cpu else count
    jobs = (partial(job, slice(start, start + size)) for start in range(0, count, size))
    return list(_computed(jobs, heads[0].device))


def _computed[T](jobs: Iterable[Callable[[], T]], device: torch.device) -> Iterator[T]:
    """The results of jobs on a chunk each. A GPU gains nothing from several threads."""
    return side_by_side(jobs, CHUNK) if device.type == "cpu" else (job() for job in jobs)


def _split(examples: Examples) -> Iterator[Examples]:
    """CHUNK images at a time. HalfFeatures stay that."""
    for start in range(0, max(1, len(examples)), CHUNK):
        x, some = examples.x, slice(start, start + CHUNK)
        yield Examples(x[some] if torch.is_tensor(x) else select(x, torch.arange(len(x))[some]), examples.y[some])


def _rows(x: torch.Tensor, widths: Sequence[int], dtype: torch.dtype = torch.float32) -> Parts:
    units = (functional.normalize(dense(part).to(dtype), dim=1) for part in parts_of(x, widths))
    return [functional.pad(unit, (0, 1), value=1.0) for unit in units]


def _brier_errors(logits: torch.Tensor, y: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
    """Of the mean of the parts' logits."""
    return losses.brier_errors(logits.mean(dim=0).to(weights.dtype), y, weights)


def _logits(rows: Parts, heads: Parts, group: slice) -> torch.Tensor:
    """Those of a group of candidates: (parts, N, C, K)."""
    weights = (head[:, group].transpose(0, 1) for head in heads)
    return torch.stack([torch.tensordot(z, w, dims=([1], [2])) for z, w in zip(rows, weights, strict=True)])
