"""The scores that ridge regression gives each image if it has seen neither that image nor its group.

No model is fitted twice. With the hat matrix H of one fit and its residuals e, the residuals of a group G that is left
out are (I - H[G, G])^-1 e[G]. For N images and D features the time grows with N D min(N, D).
"""

from collections.abc import Iterator

import torch

from quorate.schemas.objective import UNKNOWN

PENALTIES = tuple(10 ** (power / 2) for power in range(-6, 3))
"""For features whose squared length is 1 on average. The one with the lowest error on left-out images is taken."""

ROWS = 4096
"""Images that are held in double precision at the same time."""


def left_out_scores(x: torch.Tensor, y: torch.Tensor, units: torch.Tensor) -> torch.Tensor:
    """Scores (N, K), near 1 for the classes that an image seems to have, and near 0 for the others.

    x: features (N, D). y: 1 for each label, else 0, or UNKNOWN, (N, K). units: (N,), shared by images that are left out
    together. A label is learned only from the images for which it is known, and has the score 0 for the others. Labels
    that are known for the same images share a fit.
    """
    scores = torch.zeros(y.shape, dtype=torch.float64)
    patterns, pattern_of = torch.unique(y != UNKNOWN, dim=1, return_inverse=True)
    for number, known in enumerate(patterns.T):
        rows, columns = known.nonzero()[:, 0], pattern_of == number
        if len(rows) > 1:
            own = x if known.all() else x[rows]  # a copy of all features may take gigabytes
            scores[rows[:, None], columns] = _with_best_penalty(own, y[rows][:, columns], units[rows])
    return scores


def _with_best_penalty(x: torch.Tensor, y: torch.Tensor, units: torch.Tensor) -> torch.Tensor:
    basis, spectrum = principal_parts(standardised(x))
    best, lowest = y.double(), float("inf")
    for penalty in PENALTIES:
        residuals = left_out_residuals(basis, spectrum + penalty, y.double(), units)
        if (error := float(residuals.square().sum())) < lowest:
            best, lowest = y - residuals, error
    return best


def standardised(x: torch.Tensor) -> torch.Tensor:
    """Features with mean 0 and equal variance, whose squared length is 1 on average, and a last one that is 1."""
    deviations, means = torch.std_mean(x, dim=0)
    result = x.new_ones(len(x), x.shape[1] + 1)
    result[:, :-1].copy_(x).sub_(means).div_(deviations.clamp(min=1e-6) * x.shape[1] ** 0.5)
    return result


def principal_parts(x: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor]:
    """The features rotated so that their columns are orthogonal, (N, min(N, D)), and the squared length of each."""
    if len(x) <= x.shape[1]:
        spectrum, vectors = torch.linalg.eigh(x.double() @ x.double().T)
        return (vectors * spectrum.clamp(min=0).sqrt()).float(), spectrum.clamp(min=0)
    gram = torch.zeros(x.shape[1], x.shape[1], dtype=torch.float64)
    for rows in torch.split(x, ROWS):
        gram.addmm_(rows.double().T, rows.double())
    spectrum, vectors = torch.linalg.eigh(gram)
    return x @ vectors.float(), spectrum.clamp(min=0)


def left_out_residuals(
    basis: torch.Tensor, penalised: torch.Tensor, y: torch.Tensor, units: torch.Tensor
) -> torch.Tensor:
    """y minus the scores of a model without the image's unit. penalised: the spectrum plus the penalty."""
    scale = penalised.rsqrt()  # with z = basis * scale, the hat matrix is z z^T
    parts = zip(torch.split(basis, ROWS), torch.split(y, ROWS), strict=True)
    weights = torch.stack([(rows * scale).T @ labels for rows, labels in parts]).sum(dim=0)
    found = torch.empty_like(y)
    for members in _equally_large(units):
        z = basis[members] * scale
        residuals = y[members] - z @ weights
        if z.shape[1] <= z.shape[2]:
            found[members] = torch.linalg.solve(_one_minus(z @ z.mT), residuals)
        else:  # a group with more images than features: the same by Woodbury's identity
            found[members] = residuals + z @ torch.linalg.solve(_one_minus(z.mT @ z), z.mT @ residuals)
    return found


def _equally_large(units: torch.Tensor) -> Iterator[torch.Tensor]:
    """The images of all units, in batches (units, size) of units with the same size."""
    order = units.argsort(stable=True)
    sizes = units.bincount()[units[order]]
    for size in sorted(set(sizes.tolist())):
        yield from torch.split(order[sizes == size].reshape(-1, size), max(1, ROWS // size))


def _one_minus(matrices: torch.Tensor) -> torch.Tensor:
    return torch.eye(matrices.shape[-1], dtype=matrices.dtype) - matrices
