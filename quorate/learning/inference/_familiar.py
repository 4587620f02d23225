"""A coarse outline of the training features, and the distance of an image from it.

The outline of each part of a feature is its mean and its few main directions. An image's distance is what these leave
unexplained, relative to the training images and averaged over the parts.

The outline goes into the adapter, so it must not show who was trained on. The full covariance would: training images
lie in its span. So it has few directions, and all its numbers are rounded to steps far larger than one image moves
them. docs/reference/measurements.md has the membership tests.

A blank image can lie within the outline of a broad set, so the features of a black and a white one are kept too.
"""

from collections.abc import Sequence
from functools import partial
from pathlib import Path

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.lasting_threads import side_by_side
from quorate.compute.tensors import Tensors, below, generator
from quorate.data.encoding._statistics import UnitParts, image_features
from quorate.learning.method import _FAMILIAR
from quorate.learning.setting import Setting

MOST_DIRECTIONS, IMAGES_PER_DIRECTION = 4, 125
FEWEST_IMAGES = 50
"""With fewer training images even a rounded mean shows too much."""

STEP, STEP_WIDTH, STEP_IMAGES = 3.0, 5376, 200
"""Features of STEP_WIDTH numbers are rounded to multiples of STEP standard deviations. What an image shows in the mean
grows with the root of the width and shrinks with the number of images. So does the step, up to STEP_IMAGES."""

DIRECTION_FACTOR, LEAST_DIRECTION_STEP = 4 / 3, 2.5
"""One image moves the directions further than the mean, so their step is larger."""

SEARCHED, SEARCH_STEPS = 8, 14
"""The main directions are searched with so many vectors at a time, in so many steps."""

UNFAMILIAR_FROM = "unfamiliar_from"
"""The tensor beside an owner's own outline that has the least distance of an unfamiliar image."""

BLANK = tuple(Path(__file__).with_name("blank") / f"{colour}.png" for colour in ("black", "white"))
NEARLY_BLANK = 0.1
"""An image is blank up to this distance from one of those."""


def first_outline(setting: Setting) -> Tensors:
    """The tensors of a model that has seen no training images yet."""
    assert setting.features is not None, "`agree` sets it"
    widths = (setting.dim, *setting.statistics)
    blank = image_features(setting.features, with_statistics=bool(setting.statistics)).images(BLANK).features
    return _no_outline(widths) | {_FAMILIAR + "blank": UnitParts(widths)(blank)}


def _no_outline(widths: Sequence[int]) -> Tensors:
    shapes = {"mean": (sum(widths),), "directions": (MOST_DIRECTIONS, sum(widths)), "spreads": (len(widths),)}
    return {_FAMILIAR + name: torch.zeros(shape) for name, shape in shapes.items()}


def outline(grams: Sequence[torch.Tensor]) -> Tensors:
    """The tensors for these moments: of each part Z^T Z in float64, for rows z = (unit feature, 1)."""
    images, widths = round(float(grams[0][-1, -1])), [len(gram) - 1 for gram in grams]
    if images < FEWEST_IMAGES:
        return _no_outline(widths)
    step = STEP * (sum(widths) / STEP_WIDTH) ** 0.5 * max(1.0, STEP_IMAGES / images)
    parts = zip(*side_by_side(partial(_outline_of_part, gram, images, step) for gram in grams), strict=True)
    names = ("mean", "directions", "spreads")
    return {_FAMILIAR + name: torch.cat(part, dim=-1).float() for name, part in zip(names, parts, strict=True)}


def _outline_of_part(
    gram: torch.Tensor, images: int, deviations: float
) -> tuple[torch.Tensor, torch.Tensor, torch.Tensor]:
    """The rounded mean (D,), the rounded directions (MOST_DIRECTIONS, D), and the mean square of what is left (1,)."""
    exact, width = gram[-1, :-1] / images, len(gram) - 1
    covariance = gram[:-1, :-1] / images - torch.outer(exact, exact)
    step = deviations / width**0.5
    direction_step = max(DIRECTION_FACTOR * deviations, LEAST_DIRECTION_STEP) / width**0.5
    mean = _rounded(exact, step * _coarse(covariance.trace()).sqrt())
    count = min(MOST_DIRECTIONS, max(1, images // IMAGES_PER_DIRECTION), width - 1)
    main = _rounded(main_directions(covariance, count), direction_step)
    main = main[:, main.any(dim=0)]
    directions = torch.linalg.qr(main).Q.T
    around = covariance + torch.outer(exact - mean, exact - mean)
    spread = _coarse(around.trace() - (directions @ around * directions).sum())
    return mean, functional.pad(directions, (0, 0, 0, MOST_DIRECTIONS - len(directions))), spread[None]


def main_directions(covariance: torch.Tensor, count: int) -> torch.Tensor:
    """Return the first eigenvectors (D, count) of a matrix in float64, from a block Krylov space.

    A version waits for them, and all eigenvectors would take three times as long.
    """
    block = torch.randn(len(covariance), SEARCHED, generator=generator(0, "outline")).to(covariance)
    blocks = []
    for _ in range(SEARCH_STEPS):
        block = torch.linalg.qr(covariance @ block).Q
        blocks.append(block)
    basis = torch.linalg.qr(torch.cat(blocks, dim=1)).Q
    found: torch.Tensor = basis @ torch.linalg.eigh(basis.T @ covariance @ basis).eigenvectors.flip(1)[:, :count]
    return found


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
    blank: torch.Tensor

    def __init__(self, tensors: Tensors, widths: Sequence[int]) -> None:
        super().__init__()
        self.widths, self.unit_parts = list(widths), UnitParts(widths)
        for name, tensor in tensors.items():
            self.register_buffer(name, tensor)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """(B, D) -> (B,)."""
        left = []
        parts = (torch.split(t, self.widths, dim=-1) for t in (self.unit_parts(x), self.mean, self.directions))
        for part, mean, directions in zip(*parts, strict=True):
            offset = part - mean
            left.append(offset.square().sum(dim=1) - (offset @ directions.T).square().sum(dim=1))
        return (torch.stack(left, dim=1) / self.spreads).mean(dim=1)

    def is_blank(self, x: torch.Tensor) -> torch.Tensor:
        """(B, D) -> bool (B,)."""
        squares = (self.unit_parts(x)[:, None] - self.blank).square().sum(dim=2)
        nearest: torch.Tensor = squares.amin(dim=1)
        return nearest < NEARLY_BLANK * self.spreads.sum()


def distance_of(model: Tensors, widths: Sequence[int]) -> Distance | None:
    """The distance from the outline among a model's tensors; None if it has none that fits these parts."""
    tensors = below(_FAMILIAR, model)
    shapes = {name: t.shape for name, t in below(_FAMILIAR, _no_outline(widths)).items()}
    fits = {name: t.shape for name, t in tensors.items()} == shapes | {"blank": (len(BLANK), sum(widths))}
    return Distance(tensors, widths) if fits and (tensors["spreads"] > 0).all() else None
