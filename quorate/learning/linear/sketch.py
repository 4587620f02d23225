"""A few columns of the second moments, from which their main directions can be estimated (Nyström's method).

The outline of a cross-validated run must leave two folds out. Whole moments for it would double the first update.
"""

from collections.abc import Sequence
from math import ceil

import torch

from quorate.learning.linear.admm import chunks
from quorate.learning.method import Examples

MOST_COLUMNS = 64
RIDGE = 1e-3
"""As a share of the mean variance. It keeps rounding errors from turning into directions."""


def columns(width: int) -> list[int]:
    """Those of Z^T Z that are sent for a part. The last one holds the sum of the features and their number."""
    return [*range(0, width, ceil(width / MOST_COLUMNS)), width]


def sketches(examples: Examples, widths: Sequence[int]) -> list[torch.Tensor]:
    """These columns for each part: float32 (width + 1, columns)."""
    sums = [examples.y.new_zeros(width + 1, len(columns(width)), dtype=torch.float64) for width in widths]
    for rows, _ in chunks(examples, widths):
        for total, z, width in zip(sums, rows, widths, strict=True):
            total.addmm_(z.double().T, z[:, columns(width)].double())
    return [total.float() for total in sums]


def estimated_gram(sketch: torch.Tensor) -> torch.Tensor:
    """Z^T Z with the true mean and total variance. What the columns do not explain is spread over all directions."""
    width, images = len(sketch) - 1, sketch[-1, -1].clamp(min=1)
    mean, sent = sketch[:, -1] / images, columns(width)[:-1]
    covariances = sketch[:, :-1] / images - torch.outer(mean, mean[sent])
    variance = (1 - mean[:-1].square().sum()).clamp(min=1e-6)  # features have length 1
    among = covariances[sent] + RIDGE * variance / width * torch.eye(len(sent))
    explained = covariances @ torch.linalg.solve_ex(among, covariances.T).result.nan_to_num(0, 0, 0)
    explained.diagonal()[:-1].add_((variance - explained.trace()).clamp(min=0) / width)
    gram: torch.Tensor = images * (explained + torch.outer(mean, mean))
    return gram
