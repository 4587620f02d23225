"""Random changes of training images: the key `augment` of an experiment."""

from collections.abc import Collection
from dataclasses import dataclass
from math import sqrt

import torch
from torch.nn import functional

from quorate.schemas.experiment import Augment

LEAST_AREA, MOST_STRETCH = 0.7, 1.1
"""A crop keeps at least this share of an image, and changes the ratio of its sides by at most this factor."""


@dataclass(frozen=True)
class View:
    """One change of an image. box: the top, the left, the height and the width of a crop. turns: by 90 degrees."""

    box: tuple[int, int, int, int] | None = None
    is_flipped: bool = False
    turns: int = 0

    def __call__(self, image: torch.Tensor) -> torch.Tensor:
        """Change an image (3, H, W) of bytes or floats. Bytes are faster."""
        if self.box:
            top, left, rows, columns = self.box
            part = image[None, :, top : top + rows, left : left + columns]
            image = functional.interpolate(part, image.shape[1:], mode="bilinear")[0]
        if self.is_flipped:
            image = image.flip(2)
        return (image.rot90(self.turns, (1, 2)) if self.turns else image).contiguous()


@dataclass(frozen=True)
class Augmentation:
    """Draws from its own generator. The random transforms of torchvision use the global one, which threads share."""

    kinds: Collection[Augment]
    generator: torch.Generator

    def __call__(self, images: torch.Tensor) -> torch.Tensor:
        """Change each of the images (B, 3, H, W) in another way."""
        return torch.stack([self.draw(*image.shape[1:])(image) for image in images]) if len(images) else images

    def draw(self, height: int, width: int) -> View:
        """Return the change of the next image. Any thread can then apply it."""
        box = self._box(height, width) if "crop" in self.kinds else None
        is_flipped = "flip" in self.kinds and bool(self._below(2))
        if "turn" not in self.kinds:
            return View(box, is_flipped)
        return View(box, is_flipped, self._below(4) if height == width else 2 * self._below(2))

    def _box(self, height: int, width: int) -> tuple[int, int, int, int]:
        """The top, the left, the height and the width of a crop."""
        area, stretch = self._between(LEAST_AREA, 1), MOST_STRETCH ** self._between(-1, 1)
        rows = min(height, round(height * sqrt(area / stretch)))
        columns = min(width, round(width * sqrt(area * stretch)))
        return self._below(height - rows + 1), self._below(width - columns + 1), rows, columns

    def _below(self, limit: int) -> int:
        return int(torch.randint(limit, (), generator=self.generator))

    def _between(self, low: float, high: float) -> float:
        return low + (high - low) * float(torch.rand((), generator=self.generator))
