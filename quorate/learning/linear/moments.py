"""The sums that an owner of `logistic` sends only once: second moments, numbers of images, and sketches."""

from collections.abc import Sequence
from math import ceil

import torch

from quorate.compute.tensors import Tensors
from quorate.data.encoding.lazy_images import select
from quorate.learning.linear import admm, losses
from quorate.learning.linear.folds import OUTSIDE_THE_OUTLINE, UNSCORED
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.method import INNER, Examples
from quorate.learning.methods._moments import symmetric, triangle_size

GRAM, COUNTS, SKETCH = "gram", "counts", "sketch"
"""The upper triangle of Z^T Z, the images per class, and with folds the sketch of the images that the outline may see.
Those of the statistics have the prefix INNER, and are stacked. Several labels have no outline."""

NAMES = (GRAM, COUNTS, INNER + GRAM, SKETCH, INNER + SKETCH)

MOST_COLUMNS = 64
RIDGE = 1e-3
"""As a share of the mean variance. It keeps rounding errors from turning into directions."""


def of_images(
    examples: Examples, model: ModelTensors, folds: torch.Tensor | None, dtype: torch.dtype = torch.float32
) -> Tensors:
    """Return the sums over an owner's training images."""
    counts = losses.counts(examples.y, len(model.class_weights))
    moments = _by_part(GRAM, admm.second_moments(examples, model.widths, dtype)) | {COUNTS: counts}
    if folds is None or model.has_several_labels:
        return moments
    is_outlined = ~torch.isin(folds % UNSCORED, folds.new_tensor(OUTSIDE_THE_OUTLINE))
    outlined = Examples(select(examples.x, is_outlined.nonzero()[:, 0]), examples.y[is_outlined])
    return moments | _by_part(SKETCH, sketches(outlined, model.widths, dtype))


def shapes(model: ModelTensors) -> dict[str, tuple[int, ...]]:
    """Return those of `of_images`."""
    found = _shapes_by_part(GRAM, [(triangle_size(width + 1),) for width in model.widths])
    found[COUNTS] = tuple(model.class_weights.shape)
    if model.has_folds and not model.has_several_labels:
        found |= _shapes_by_part(SKETCH, [(width + 1, len(columns(width))) for width in model.widths])
    return found


def implausible(update: Tensors) -> str:
    """Return why the sums cannot be true. None exceeds the number of images, which is the last element of Z^T Z."""
    if GRAM not in update:
        return ""
    images, counts = float(update[GRAM][-1]), update[COUNTS].double()
    largest = max(float(t.abs().max()) for name, t in update.items() if name.endswith((GRAM, SKETCH)))
    if images < 1 or largest > 1.001 * images or counts.min() < 0 or counts.sum(dim=-1).max() > 1.001 * images:
        return f"these moments are impossible for {images:g} images"
    return ""


def grams(sums: Tensors, widths: Sequence[int]) -> admm.Parts:
    """Return Z^T Z of each part."""
    triangles = (sums[GRAM], *sums.get(INNER + GRAM, ()))
    return [symmetric(triangle, width + 1) for triangle, width in zip(triangles, widths, strict=True)]


class LastGrams:
    """Keeps what `grams` has returned last. The sums stay the same tensors until a new client counts."""

    def __init__(self) -> None:
        self._sum: torch.Tensor | None = None
        self._grams: admm.Parts = ()

    def of(self, sums: Tensors, widths: Sequence[int]) -> admm.Parts:
        """As `grams`."""
        if sums[GRAM] is not self._sum:
            self._sum, self._grams = sums[GRAM], grams(sums, widths)
        return self._grams


def outlined(whole: admm.Parts, sums: Tensors) -> admm.Parts:
    """Return Z^T Z of the images that the outline may see. whole: that of all images."""
    if SKETCH not in sums:
        return whole
    return [estimated_gram(part) for part in (sums[SKETCH], *sums.get(INNER + SKETCH, ()))]


def columns(width: int) -> list[int]:
    """The columns of Z^T Z in a part's sketch. The last one holds the sum of the features and their number."""
    return [*range(0, width, ceil(width / MOST_COLUMNS)), width]


def sketches(examples: Examples, widths: Sequence[int], dtype: torch.dtype = torch.float32) -> list[torch.Tensor]:
    """These columns for each part: (width + 1, columns).

    The main directions of the second moments can be estimated from them (Nyström's method). The outline of a
    cross-validated run must leave two folds out. Whole moments for it would double the first update.
    """
    sums = [examples.y.new_zeros(width + 1, len(columns(width)), dtype=torch.float64) for width in widths]
    for rows, _ in admm.chunks(examples, widths, dtype):
        for total, z, width in zip(sums, rows, widths, strict=True):
            total.addmm_(z.double().T, z[:, columns(width)].double())
    return [total.to(dtype) for total in sums]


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


def _by_part(name: str, parts: admm.Parts) -> Tensors:
    """The tensor of the embedding, and those of the statistics as one."""
    first, *others = parts
    return {name: first, INNER + name: torch.stack(others)} if others else {name: first}


def _shapes_by_part(name: str, parts: Sequence[tuple[int, ...]]) -> dict[str, tuple[int, ...]]:
    """The shapes of `_by_part`. To stack meta tensors, torch would spend seconds on importing its compiler."""
    first, *others = parts
    return {name: first, INNER + name: (len(others), *others[0])} if others else {name: first}
