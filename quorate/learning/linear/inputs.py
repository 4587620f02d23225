"""The inputs of an owner's own regression, as its solver uses them. C candidates are solved at once, for K classes."""

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import chain, groupby
from typing import Protocol

import torch
from torch.nn import functional

from quorate.data.encoding.half_features import Rows, in_chunks, stored_parts

BIAS_INPUT = 1.0
"""The constant feature whose weight is the bias. Its penalty keeps the scores of absent classes finite."""

VARIANCE_FLOOR = 0.1
"""What is added to the variance of a statistic before it is standardised, as a share of the mean variance."""

MOST_KEPT = 2**28
"""Bytes of standardised features that are kept. More are read from their float16 form in each step."""

BLOCK_BYTES = 10**6
"""Features that are made at a time. Blocks of 1 MiB or more would each get new pages (see `freed_memory`), which
doubles the time of a fit."""

LARGE_BLOCK = 2048
"""Images in a block that is kept."""

AXES_FROM, AXES = 512, 256
"""The preconditioner takes so many principal axes, from so many images."""

GRAM_ROWS = 128
"""Rows of a Gram matrix that are computed at a time."""

FEW_ROWS = 64
"""Up to so many equations are solved nearly twice as fast if each is a column in memory."""

JITTER = 1e-6
"""Times the root of the number of images, this exceeds what rounding takes from an eigenvalue of their Gram matrix."""


class Inputs(Protocol):
    """A matrix X (N, D + 1), whose last column is BIAS_INPUT. Each kind has its own R coordinates for the weights."""

    def transposed_times(self, errors: torch.Tensor) -> torch.Tensor:
        """Return the weights errors X: (C, K, N) -> (C, K, R)."""

    def preconditioned(
        self, gradient: torch.Tensor, curvature: float, penalty: torch.Tensor
    ) -> tuple[torch.Tensor, torch.Tensor]:
        """Return about gradient (curvature X^T X + penalty)^-1, and its scores (C, K, N). penalty: (C, 1, 1)."""

    def covector(self, w: torch.Tensor, scores: torch.Tensor) -> torch.Tensor:
        """Return what to multiply other coordinates with, to get their inner product with w. scores: those of w."""

    def weight_and_bias(self, w: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """Return the weights of the features (C, K, D) and of BIAS_INPUT (C, K)."""


class Dual:
    """Centred features (N, D) of few images. The weights are a sum of these images, with a coordinate for each.

    A step then needs only the Cholesky factor of their Gram matrix, whatever the length of the features.
    """

    def __init__(self, x: torch.Tensor) -> None:
        self._x = x
        self._gram = lower_gram(x).add_(BIAS_INPUT**2)
        self._gram.diagonal().add_(JITTER * len(x) ** 0.5)  # copies of an image make it singular
        self._factors = dict[tuple[float, float], tuple[torch.Tensor, torch.Tensor]]()

    def transposed_times(self, errors: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        return errors

    def preconditioned(
        self, gradient: torch.Tensor, curvature: float, penalty: torch.Tensor
    ) -> tuple[torch.Tensor, torch.Tensor]:
        """See Inputs. The scores need no product, because w (curvature gram + penalty) is the gradient."""
        sizes = [(value, len(list(same)) * gradient.shape[1]) for value, same in groupby(penalty.flatten().tolist())]
        groups = zip(gradient.flatten(0, 1).split_with_sizes([size for _, size in sizes]), sizes, strict=True)
        w = torch.cat([self._solved(rows, curvature, value) for rows, (value, _) in groups]).view_as(gradient)
        return w, torch.addcmul(gradient, penalty, w, value=-1).div_(curvature)

    def covector(self, w: torch.Tensor, scores: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        return scores

    def weight_and_bias(self, w: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """See Inputs."""
        return w @ self._x, BIAS_INPUT * w.sum(dim=2)

    def _solved(self, rows: torch.Tensor, curvature: float, penalty: float) -> torch.Tensor:
        if (curvature, penalty) not in self._factors:
            matrix = curvature * self._gram
            matrix.diagonal().add_(penalty)
            factor = torch.linalg.cholesky(matrix)
            self._factors[curvature, penalty] = factor, factor.T
        lower, upper = self._factors[curvature, penalty]
        rows = rows.T.contiguous().T if len(rows) <= FEW_ROWS else rows
        half = torch.linalg.solve_triangular(upper, rows, upper=True, left=False)  # `cholesky_solve` copies the factor
        solved: torch.Tensor = torch.linalg.solve_triangular(lower, half, upper=False, left=False)
        return solved


class Orthogonal:
    """Centred features (N, D) of more than D images, along their principal axes, so that the columns are orthogonal."""

    def __init__(self, x: torch.Tensor) -> None:
        self._axes: torch.Tensor = torch.linalg.eigh(lower_gram(x.T).double()).eigenvectors.T.float()
        self._matrix = x @ functional.pad(self._axes, (0, 0, 0, 1)).T
        self._matrix[:, -1] = BIAS_INPUT
        self._energies: torch.Tensor = torch.linalg.vector_norm(self._matrix, dim=0).square()

    def transposed_times(self, errors: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        return errors @ self._matrix

    def preconditioned(
        self, gradient: torch.Tensor, curvature: float, penalty: torch.Tensor
    ) -> tuple[torch.Tensor, torch.Tensor]:
        """See Inputs."""
        w = gradient / (self._energies * curvature + penalty)
        return w, w @ self._matrix.T

    def covector(self, w: torch.Tensor, scores: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        return w

    def weight_and_bias(self, w: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """See Inputs."""
        return w[..., :-1].contiguous() @ self._axes, w[..., -1]


class _Kept:
    """Standardised features X (N, D) that memory holds, in blocks."""

    def __init__(self, blocks: Iterable[torch.Tensor]) -> None:
        self._blocks = list(blocks)

    def every(self, step: int) -> torch.Tensor:
        """Return about every step-th row."""
        return torch.cat([x[::step] for x in self._blocks])

    def energies(self, axes: torch.Tensor) -> torch.Tensor:
        """Return the sum of squares along each axis: (A, D) -> (A,)."""
        return torch.stack([(x @ axes.T).square().sum(dim=0) for x in self._blocks]).sum(dim=0)

    def scores(self, rows: torch.Tensor) -> torch.Tensor:
        """Return rows X^T: (A, D) -> (A, N)."""
        return torch.cat([rows @ x.T for x in self._blocks], dim=1)

    def sums(self, rows: torch.Tensor) -> torch.Tensor:
        """Return rows X: (A, N) -> (A, D)."""
        total, sizes = rows.new_zeros(len(rows), self._blocks[0].shape[1]), [len(x) for x in self._blocks]
        for some, x in zip(torch.split(rows, sizes, dim=1), self._blocks, strict=True):
            total.addmm_(some, x)
        return total


class _Streamed:
    """As `_Kept`, for more features than memory should hold in float32.

    It multiplies with the stored numbers, and applies the lengths of the images, the centre and the scale to the small
    side of each product. Applying them to the features would take three times as long as the product itself.
    """

    def __init__(self, parts: Sequence[Rows], centre: torch.Tensor, scale: torch.Tensor) -> None:
        self._parts, self._centre, self._scale = parts, centre, scale
        self._factors = [_unit_factors(part) for part in parts]

    def every(self, step: int) -> torch.Tensor:
        """See `_Kept`."""
        x = functional.normalize(torch.cat([part[::step] for part in self._parts]), dim=1)
        return x.sub_(self._centre).mul_(self._scale)

    def energies(self, axes: torch.Tensor) -> torch.Tensor:
        """See `_Kept`."""
        return self.scores(axes).square_().sum(dim=1)

    def scores(self, rows: torch.Tensor) -> torch.Tensor:
        """See `_Kept`."""
        rows = rows * self._scale
        total = (rows @ -self._centre)[:, None].repeat(1, sum(map(len, self._parts)))
        for images, columns, x, factors in self._blocks():
            total[:, images].addcmul_(rows[:, columns] @ x.T, factors)
        return total

    def sums(self, rows: torch.Tensor) -> torch.Tensor:
        """See `_Kept`."""
        total = rows.new_zeros(len(rows), len(self._scale))
        for images, columns, x, factors in self._blocks():
            total[:, columns].addmm_(rows[:, images] * factors, x)
        return (total - rows.sum(dim=1, keepdim=True) * self._centre) * self._scale

    def _blocks(self) -> Iterator[tuple[slice, slice, torch.Tensor, torch.Tensor]]:
        """Yield the place of each block, its stored numbers, and the factors that make unit features of its rows."""
        first = 0
        for part, factors in zip(self._parts, self._factors, strict=True):
            left = 0
            for stored, own in zip(stored_parts(part) or [part], factors, strict=True):
                columns, size = slice(left, left + stored.shape[1]), _block_size(stored)
                for start, x in zip(range(0, len(part), size), in_chunks(stored, size), strict=True):
                    yield slice(first + start, first + start + len(x)), columns, x, own[start : start + size]
                left = columns.stop
            first += len(part)


def _unit_factors(x: Rows) -> torch.Tensor:
    """Return the factor (P, N) for each stored part of each image, after which the image has length 1."""
    parts = stored_parts(x) or [x]
    lengths = torch.empty(len(parts), len(x))
    for part, own in zip(parts, lengths, strict=True):
        for block, some in zip(in_chunks(part, _block_size(part)), own.split(_block_size(part)), strict=True):
            torch.linalg.vector_norm(block, dim=1, out=some)
    factors = torch.where(lengths > 0, 1 / lengths, 0)
    return factors / (lengths > 0).sum(dim=0).clamp(min=1).sqrt()


def _block_size(x: Rows) -> int:
    return max(1, BLOCK_BYTES // (4 * x.shape[1]))


class Standardised:
    """The unit features of many images, minus `centre` and times `scale`. Memory need not hold them all.

    parts: their features, one after the other. dim: of the embedding.
    """

    def __init__(self, parts: Sequence[Rows], dim: int) -> None:
        parts, self._count = [part for part in parts if len(part)], sum(map(len, parts))
        blocks = _unit_blocks(parts, _block_size(parts[0]))
        sums = sum(torch.stack([x.sum(dim=0), x.square().sum(dim=0)]).double() for x in blocks)
        mean, squares = torch.as_tensor(sums) / self._count
        self.centre, self.scale = mean.float(), standardising((squares - mean.square()).clamp(min=0).float(), dim)
        self._matrix: _Kept | _Streamed
        if 4 * self._count * len(self.scale) <= MOST_KEPT:
            self._matrix = _Kept(x.sub_(self.centre).mul_(self.scale) for x in _unit_blocks(parts, LARGE_BLOCK))
        else:
            self._matrix = _Streamed(parts, self.centre, self.scale)
        self._axes = _main_axes(self._matrix.every(math.ceil(self._count / AXES_FROM)))
        self._energies = self._matrix.energies(self._axes)
        total = self._count * (self.scale.square() * (squares - mean.square())).sum()
        self._other_energy = float((total - self._energies.sum()).clamp(min=0)) / len(self.scale)

    def times(self, w: torch.Tensor) -> torch.Tensor:
        """Return the scores w X^T: (C, K, D + 1) -> (C, K, N)."""
        rows = w.flatten(0, 1)
        return self._matrix.scores(rows[:, :-1]).add_(BIAS_INPUT * rows[:, -1:]).view(*w.shape[:2], -1)

    def transposed_times(self, errors: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        total = self._matrix.sums(errors.flatten(0, 1)).view(*errors.shape[:2], -1)
        return torch.cat([total, BIAS_INPUT * errors.sum(dim=2, keepdim=True)], dim=2)

    def preconditioned(
        self, gradient: torch.Tensor, curvature: float, penalty: torch.Tensor
    ) -> tuple[torch.Tensor, torch.Tensor]:
        """See Inputs. Beside the principal axes, it takes all directions to vary equally."""
        weights = gradient[..., :-1].contiguous()
        bias = gradient[..., -1:] / (self._count * BIAS_INPUT**2 * curvature + penalty)
        elsewhere = 1 / (self._other_energy * curvature + penalty)
        along = weights @ self._axes.T
        along *= 1 / (self._energies * curvature + penalty) - elsewhere
        w = torch.cat([elsewhere * weights + along @ self._axes, bias], dim=2)
        return w, self.times(w)

    def covector(self, w: torch.Tensor, scores: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        return w

    def weight_and_bias(self, w: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """See Inputs."""
        return w[..., :-1], w[..., -1]


def _unit_blocks(parts: Sequence[Rows], size: int) -> Iterator[torch.Tensor]:
    return (functional.normalize(x, dim=1) for x in chain(*(in_chunks(part, size) for part in parts)))


def standardising(variances: torch.Tensor, dim: int) -> torch.Tensor:
    """Return a factor for each number of a feature, after which their variances add up to about 1.

    dim: of the embedding, which is scaled as a whole.
    """
    embedding, statistics = variances[:dim], variances[dim:]
    variances = torch.cat([embedding.mean().expand(dim), statistics + VARIANCE_FLOOR * statistics.mean()])
    return (len(variances) * variances).clamp(min=1e-4).rsqrt()


def lower_gram(x: torch.Tensor) -> torch.Tensor:
    """Return x x^T, of which only the lower triangle is valid. That is half the work, and LAPACK reads no more."""
    gram = x.new_zeros(len(x), len(x))
    for start in range(0, len(x), GRAM_ROWS):
        end = start + GRAM_ROWS
        gram[start:end, :end] = x[start:end] @ x[:end].T
    return gram


def _main_axes(x: torch.Tensor) -> torch.Tensor:
    """Return at most AXES principal axes of a few images, as orthonormal rows. None of them is mere rounding."""
    values, vectors = torch.linalg.eigh(lower_gram(x).double())
    kept = (values > 1e-8 + 1e-5 * values[-1]).nonzero()[-AXES:, 0]
    axes: torch.Tensor = (vectors[:, kept] / values[kept].sqrt()).T.float() @ x
    return axes
