"""A coarse outline of the training features, and the distance of an image from it.

The outline of each part of a feature is its mean and its few main directions. An image's distance is what these leave
unexplained, relative to the training images and averaged over the parts.

The outline goes into the adapter, so it must not show who was trained on. The full covariance would: training images
lie in its span. So it has few directions, and all its numbers are rounded to steps far larger than one image moves
them. docs/doubt.md has the membership tests.
"""

from collections.abc import Sequence

import torch
from torch import nn
from torch.nn import functional

from quorate.workers.method import _FAMILIAR
from quorate.workers.tensors import Tensors, below

MOST_DIRECTIONS, IMAGES_PER_DIRECTION = 4, 60
FEWEST_IMAGES = 50
"""With fewer training images even a rounded mean shows too much."""

STEP, STEP_IMAGES = 3.0, 200
"""Numbers are rounded to multiples of STEP standard deviations. Below STEP_IMAGES the step grows in proportion."""


def no_outline(widths: Sequence[int]) -> Tensors:
    """The tensors of a model that has seen no images yet. widths: of the parts of its features."""
    shapes = {"mean": (sum(widths),), "directions": (MOST_DIRECTIONS, sum(widths)), "spreads": (len(widths),)}
    return {_FAMILIAR + name: torch.zeros(shape) for name, shape in shapes.items()}


def outline(grams: Sequence[torch.Tensor]) -> Tensors:
    """The tensors for these moments: of each part Z^T Z in float64, for rows z = (unit feature, 1)."""
    if grams[0][-1, -1].round() < FEWEST_IMAGES:
        return no_outline([len(gram) - 1 for gram in grams])
    parts = zip(*map(_outline_of_part, grams), strict=True)
    names = ("mean", "directions", "spreads")
    return {_FAMILIAR + name: torch.cat(part, dim=-1).float() for name, part in zip(names, parts, strict=True)}


def _outline_of_part(gram: torch.Tensor) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
    """The rounded mean (D,), the rounded directions (MOST_DIRECTIONS, D), and the mean square of what is left (1,)."""
    images, width = round(float(gram[-1, -1])), len(gram) - 1
    exact = gram[-1, :-1] / images
    covariance = gram[:-1, :-1] / images - torch.outer(exact, exact)
    step = STEP * max(1.0, STEP_IMAGES / images) / width**0.5
    mean = _rounded(exact, step * _coarse(covariance.trace()).sqrt())
    count = min(MOST_DIRECTIONS, images // IMAGES_PER_DIRECTION, width - 1)
    main = _rounded(torch.linalg.eigh(covariance).eigenvectors[:, width - count :].flip(1), step)
    main = main[:, main.any(dim=0)]
    directions = torch.linalg.qr(main).Q.T
    around = covariance + torch.outer(exact - mean, exact - mean)
    spread = _coarse(around.trace() - (directions @ around * directions).sum())
    return mean, functional.pad(directions, (0, 0, 0, MOST_DIRECTIONS - len(directions))), spread[None]


def _rounded(x: torch.Tensor, step: torch.Tensor | float) -> torch.Tensor:
    return (x / step).round() * step


def _coarse(variance: torch.Tensor) -> torch.Tensor:
    """Rounded to a quarter of a doubling, and above zero."""
    return _rounded(variance.clamp(min=1e-6).log2(), 0.25).exp2()


class Distance(nn.Module):
    """Features (B, D), raw or with parts of length 1 -> their distances (B,). Training images have about 1."""

    mean: torch.Tensor
    directions: torch.Tensor
    spreads: torch.Tensor

    def __init__(self, tensors: Tensors, widths: Sequence[int]) -> None:
        super().__init__()
        self.widths = list(widths)
        for name in ("mean", "directions", "spreads"):
            self.register_buffer(name, tensors[name])

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """(B, D) -> (B,)."""
        left = []
        parts = (torch.split(t, self.widths, dim=-1) for t in (x, self.mean, self.directions))
        for part, mean, directions in zip(*parts, strict=True):
            offset = functional.normalize(part, dim=1) - mean
            left.append(offset.square().sum(dim=1) - (offset @ directions.T).square().sum(dim=1))
        return (torch.stack(left, dim=1) / self.spreads).mean(dim=1)


def distance_of(model: Tensors, widths: Sequence[int]) -> Distance | None:
    """The distance from the outline among a model's tensors; None if it has none that fits these parts."""
    tensors = below(_FAMILIAR, model)
    shapes = [{name: t.shape for name, t in some.items()} for some in (tensors, below(_FAMILIAR, no_outline(widths)))]
    return Distance(tensors, widths) if shapes[0] == shapes[1] and (tensors["spreads"] > 0).all() else None
