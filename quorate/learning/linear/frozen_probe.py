"""A linear probe on frozen features that needs only one round: ridge regression from the owners' mean moments.

It reads the embedding and every fourth number of the inner blocks' statistics. All of them would make the moments
eight times as large. docs/lora.md compares its accuracy with that of `logistic`.
"""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Self

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.learning.method import SOLVER
from quorate.learning.methods._moments import symmetric, triangle, triangle_size

PROBE = SOLVER + "probe"
"""The probe's tensor in a model: (K, inputs + 1), with the bias at the end."""

STRIDE = 4
PENALTY = 0.3
"""On the summed squared error, for inputs whose variances add up to 1."""
LEAST_VARIANCE = 1e-10
"""Below it, the variance of an input is only the rounding of its moments."""


def inputs(features: torch.Tensor, dim: int) -> torch.Tensor:
    """Return what the probe reads of some features. dim: the length of the embedding."""
    return torch.cat([functional.normalize(features[:, :dim], dim=1), features[:, dim::STRIDE]], dim=1)


def input_shares(dim: int, statistics: Sequence[int]) -> torch.Tensor:
    """Return each input's share of the total variance. The embedding gets as much as each vector of statistics."""
    inner = len(range(0, sum(statistics), STRIDE))
    shares = torch.tensor([1 / dim] * dim + [len(statistics) / max(1, inner)] * inner)
    return shares / shares.sum()


def empty_moments(prefix: str, width: int, classes: int) -> Tensors:
    """Return zeros with the names and the shapes of `mean_moments`."""
    squares, products = torch.zeros(triangle_size(width + 1)), torch.zeros(width + 1, classes)
    return {prefix + "squares": squares, prefix + "products": products}


def mean_moments(
    prefix: str, chunks: Iterable[torch.Tensor], labels: torch.Tensor, classes: int, dtype: torch.dtype = torch.float32
) -> Tensors:
    """Return the upper triangle of Z^T Z / N, and Z^T Y / N. Z has the rows of the chunks and a column of ones."""
    squares, products, done = torch.zeros(()), torch.zeros(()), 0
    for chunk in chunks:
        z = functional.pad(chunk.cpu().double(), (0, 1), value=1)
        y = functional.one_hot(labels[done : done + len(z)], classes).double()
        squares, products, done = squares + z.T @ z, products + z.T @ y, done + len(z)
    return {prefix + "squares": (triangle(squares) / done).to(dtype), prefix + "products": (products / done).to(dtype)}


@dataclass(frozen=True)
class Moments:
    """Those of all owners. shares: of the classes, (K,). with_labels: the covariance of inputs and labels, (D, K)."""

    mean: torch.Tensor
    covariance: torch.Tensor
    shares: torch.Tensor
    with_labels: torch.Tensor

    @classmethod
    def of(cls, prefix: str, tensors: Tensors) -> Self:
        """Read the mean of the owners' `mean_moments`."""
        products = tensors[prefix + "products"].double()
        squares = symmetric(tensors[prefix + "squares"].double(), len(products))
        mean, shares = squares[-1, :-1], products[-1]
        return cls(mean, squares[:-1, :-1] - mean.outer(mean), shares, products[:-1] - mean.outer(shares))

    def ridge(self, penalties: torch.Tensor | float) -> torch.Tensor:
        """Return the weights (K, D) of the centred inputs. penalties: as multiples of each input's variance."""
        damping = penalties * self.covariance.diagonal().clamp(min=0) + LEAST_VARIANCE
        weights: torch.Tensor = torch.linalg.solve_ex(self.covariance + damping.diag(), self.with_labels).result.T
        return weights

    def probe(self, penalties: torch.Tensor) -> torch.Tensor:
        """Return the tensor PROBE."""
        weights = self.ridge(penalties.double())
        return torch.column_stack([weights, self.shares - weights @ self.mean]).float()


class Probe(nn.Module):
    """The probe in the tensors of a model. dim: the length of the embedding."""

    def __init__(self, model: Tensors, dim: int) -> None:
        super().__init__()
        self.head, self.dim = model[PROBE], dim

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Frozen features -> a score for each class, (B, K)."""
        return functional.linear(inputs(x, self.dim), self.head[:, :-1], self.head[:, -1])
