"""The inputs of an owner's own regression, as its solver uses them. C candidates are solved at once, for K classes."""

import math
from collections.abc import Iterable, Sequence
from itertools import chain
from typing import Protocol

import torch
from torch.nn import functional

from quorate.workers.data.half_features import Rows, in_chunks

BIAS_INPUT = 1.0
"""The constant feature whose weight is the bias. Its penalty keeps the scores of absent classes finite."""

VARIANCE_FLOOR = 0.1
"""What is added to the variance of a statistic before it is standardised, as a share of the mean variance."""

MOST_KEPT = 2**28
"""Bytes of standardised features that are kept. More are made anew for each step, which takes twice as long."""

BLOCK_BYTES = 10**6
"""Features that are made at a time. Blocks of 1 MiB or more would each get new pages (see `freed_memory`), which
doubles the time of a fit."""

LARGE_BLOCK = 2048
"""Images in a block that is kept, or that is made only once."""

AXES_FROM, AXES = 512, 256
"""The preconditioner takes so many principal axes, from so many images."""


class Inputs(Protocol):
    """A matrix X (N, R), whose last column is BIAS_INPUT."""

    def times(self, w: torch.Tensor) -> torch.Tensor:
        """Return X w: (C, R, K) -> (C, N, K)."""

    def transposed_times(self, errors: torch.Tensor) -> torch.Tensor:
        """Return X^T errors: (C, N, K) -> (C, R, K)."""

    def preconditioned(self, gradient: torch.Tensor, curvature: float, penalty: torch.Tensor) -> torch.Tensor:
        """Return about (curvature X^T X + penalty)^-1 gradient. penalty: (C, 1, 1)."""


class Orthogonal:
    """Centred features (N, D) along their principal axes (R - 1, D), so that the columns are orthogonal."""

    def __init__(self, x: torch.Tensor, axes: torch.Tensor) -> None:
        self._matrix = x @ functional.pad(axes, (0, 0, 0, 1)).T
        self._matrix[:, -1] = BIAS_INPUT
        self._energies: torch.Tensor = torch.linalg.vector_norm(self._matrix, dim=0).square()[:, None]

    def times(self, w: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        return _stacked(_as_rows(w) @ self._matrix.T, len(w))

    def transposed_times(self, errors: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        return _stacked(_as_rows(errors) @ self._matrix, len(errors))

    def preconditioned(self, gradient: torch.Tensor, curvature: float, penalty: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        return gradient / (self._energies * curvature + penalty)


class Standardised:
    """The unit features of many images, minus `centre` and times `scale`. Memory need not hold them all.

    parts: their features, one after the other. dim: of the embedding.
    """

    def __init__(self, parts: Sequence[Rows], dim: int) -> None:
        self._parts, self._count = [part for part in parts if len(part)], sum(map(len, parts))
        self._block = max(1, BLOCK_BYTES // (4 * parts[0].shape[1]))
        is_small = 4 * self._count * parts[0].shape[1] <= MOST_KEPT
        sums = sum(torch.stack([x.sum(dim=0), x.square().sum(dim=0)]).double() for x in self._unit_blocks())
        mean, squares = torch.as_tensor(sums) / self._count
        self.centre, self.scale = mean.float(), standardising((squares - mean.square()).clamp(min=0).float(), dim)
        self._kept: list[torch.Tensor] = []
        if is_small:
            self._kept = list(self._blocks(LARGE_BLOCK))
        step = math.ceil(self._count / AXES_FROM)
        self._axes = axes_of_few(torch.cat([x[::step].clone() for x in self._blocks(LARGE_BLOCK)]))[-AXES:]
        self._energies = torch.stack([(x @ self._axes.T).square().sum(dim=0) for x in self._blocks()]).sum(dim=0)
        total = self._count * (self.scale.square() * (squares - mean.square())).sum()
        self._other_energy = float((total - self._energies.sum()).clamp(min=0)) / len(self.scale)

    def times(self, w: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        rows = _as_rows(w)
        products = torch.cat([rows[:, :-1] @ x.T for x in self._blocks()], dim=1)
        return _stacked(products + BIAS_INPUT * rows[:, -1:], len(w))

    def transposed_times(self, errors: torch.Tensor) -> torch.Tensor:
        """See Inputs."""
        rows, start = _as_rows(errors), 0
        total = rows.new_zeros(len(rows), len(self.scale))
        for x in self._blocks():
            total.addmm_(rows[:, start : start + len(x)], x)
            start += len(x)
        return _stacked(torch.cat([total, BIAS_INPUT * rows.sum(dim=1, keepdim=True)], dim=1), len(errors))

    def preconditioned(self, gradient: torch.Tensor, curvature: float, penalty: torch.Tensor) -> torch.Tensor:
        """See Inputs. Beside the principal axes, it takes all directions to vary equally."""
        weights, bias = gradient[:, :-1], gradient[:, -1:] / (self._count * BIAS_INPUT**2 * curvature + penalty)
        elsewhere = 1 / (self._other_energy * curvature + penalty)
        along = _stacked(_as_rows(weights) @ self._axes.T, len(weights))
        along *= 1 / (self._energies[:, None] * curvature + penalty) - elsewhere
        return torch.cat([elsewhere * weights + _stacked(_as_rows(along) @ self._axes, len(along)), bias], dim=1)

    def _blocks(self, size: int = 0) -> Iterable[torch.Tensor]:
        return self._kept or (x.sub_(self.centre).mul_(self.scale) for x in self._unit_blocks(size))

    def _unit_blocks(self, size: int = 0) -> Iterable[torch.Tensor]:
        size = size or self._block
        return (functional.normalize(x, dim=1) for x in chain(*(in_chunks(part, size) for part in self._parts)))


def standardising(variances: torch.Tensor, dim: int) -> torch.Tensor:
    """Return a factor for each number of a feature, after which their variances add up to about 1.

    dim: of the embedding, which is scaled as a whole.
    """
    embedding, statistics = variances[:dim], variances[dim:]
    variances = torch.cat([embedding.mean().expand(dim), statistics + VARIANCE_FLOOR * statistics.mean()])
    return (len(variances) * variances).clamp(min=1e-4).rsqrt()


def axes_of_few(x: torch.Tensor) -> torch.Tensor:
    """Return the principal axes of fewer images than features: (N, D) -> at most N orthonormal rows, the main last."""
    x = x.double()
    values, vectors = torch.linalg.eigh(x @ x.T)
    kept = values > 1e-8
    axes: torch.Tensor = (vectors[:, kept] / values[kept].sqrt()).T @ x
    return axes.float()


def _as_rows(stack: torch.Tensor) -> torch.Tensor:
    """(C, A, K) -> (C * K, A). One product with these is many times as fast as a narrow one for each candidate."""
    return stack.mT.flatten(0, 1).contiguous()


def _stacked(rows: torch.Tensor, candidates: int) -> torch.Tensor:
    """The reverse of `_as_rows`."""
    return rows.view(candidates, -1, rows.shape[1]).mT.contiguous()
