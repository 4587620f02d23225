"""Ridge regressions on the same features with different weights of the images, as cross-validation needs them."""

from collections.abc import Sequence

import torch
from torch.nn import functional

BLOCK = 512
"""Rows of a symmetric product that are computed at a time."""


class SharedRidge:
    """Each fit centres the features, and scales them so that all parts vary equally and the variances add up to 1.

    x: (N, D); its rows count as unit vectors. widths: of its parts. A fit solves the smaller of two systems of
    equations. The one with an equation per image is a weighted sum of the parts' products, which all fits share.
    """

    def __init__(self, x: torch.Tensor, widths: Sequence[int], penalty: float) -> None:
        self._widths, self._penalty = list(widths), penalty
        self._x = functional.normalize(x, dim=1)
        self._mean = self._x.mean(dim=0)
        self._x -= self._mean  # every centre is near it, so that subtracting one later loses no digits
        parts = torch.split(self._x, self._widths, dim=1)
        self._squares = torch.stack([part.square().sum(dim=1) for part in parts], dim=1)
        self._products = torch.empty(len(parts) if len(x) <= x.shape[1] else 0, len(x), len(x))
        for part, product in zip(parts, self._products, strict=False):
            _gram(part, product)

    def fit(self, targets: torch.Tensor, weights: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
        """The coefficients (K, D) of the unit vectors for centred targets (N, K), and the centre (D,).

        weights: (N,); 0 leaves an image out.
        """
        shares, roots = weights / weights.sum(), weights.sqrt()[:, None]
        centre = shares @ self._x
        offsets = torch.stack([part.square().sum() for part in torch.split(centre, self._widths)])
        precisions = 1 / (len(self._widths) * (shares @ self._squares - offsets)).clamp(min=1e-6)
        scale = precisions.sqrt().repeat_interleave(torch.tensor(self._widths))
        if len(self._products):
            solved = roots * self._solve(self._kernel(precisions, weights), roots * targets)
            heads = (solved.T @ self._x - solved.sum(dim=0)[:, None] * centre) * scale
        else:
            is_used = weights > 0
            z = self._x[is_used].sub_(centre).mul_(scale).mul_(roots[is_used])
            gram = _gram(z.T, torch.empty(len(centre), len(centre)))
            heads = self._solve(gram, z.T @ (roots * targets)[is_used]).T
        return (heads * scale).contiguous(), self._mean + centre

    def _kernel(self, precisions: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
        """The products of the centred, scaled and weighted features: (N, N)."""
        kernel: torch.Tensor = torch.tensordot(precisions, self._products, dims=1)
        shares, roots = weights / weights.sum(), weights.sqrt()
        means = kernel @ shares
        means -= shares @ means / 2
        return kernel.sub_(means).sub_(means[:, None]).mul_(roots).mul_(roots[:, None])

    def _solve(self, gram: torch.Tensor, right: torch.Tensor) -> torch.Tensor:
        """Solve a system with the penalty added. It overwrites the matrix, which may be as large as the features."""
        gram.diagonal().add_(self._penalty)
        lower = torch.linalg.cholesky(gram.T, out=gram.T)
        halfway = torch.linalg.solve_triangular(lower, right, upper=False)
        solved: torch.Tensor = torch.linalg.solve_triangular(lower.T, halfway, upper=True)
        return solved


def _gram(rows: torch.Tensor, out: torch.Tensor) -> torch.Tensor:
    """Write rows @ rows.T into `out`, with half of the multiplications."""
    for start in range(0, len(rows), BLOCK):
        block = rows[start : start + BLOCK] @ rows[start:].T
        out[start : start + BLOCK, start:], out[start:, start : start + BLOCK] = block, block.T
    return out
