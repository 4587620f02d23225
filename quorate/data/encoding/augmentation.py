"""Random changes of training images: the key `augment` of an experiment."""

from collections.abc import Collection
from dataclasses import dataclass
from math import sqrt

import torch

from quorate.schemas.experiment import Augment

LEAST_AREA, MOST_STRETCH = 0.7, 1.1
"""A crop keeps at least this share of an image, and changes the ratio of its sides by at most this factor."""


@dataclass(frozen=True)
class Augmentation:
    """Draws from its own generator. The random transforms of torchvision use the global one, which threads share."""

    kinds: Collection[Augment]
    generator: torch.Generator

    def __call__(self, images: torch.Tensor) -> torch.Tensor:
        """Change each of the preprocessed images (B, 3, H, W) in another way, on their device."""
        return torch.stack([self._changed(image) for image in images]) if len(images) else images

    def _changed(self, image: torch.Tensor) -> torch.Tensor:
        from torchvision.transforms import functional  # noqa: PLC0415  it takes seconds to import

        _, height, width = image.shape
        if "crop" in self.kinds:
            image = functional.resized_crop(image, *self._box(height, width), [height, width], antialias=False)
        if "flip" in self.kinds and self._below(2):
            image = functional.hflip(image)
        if "turn" in self.kinds:
            image = image.rot90(self._below(4) if height == width else 2 * self._below(2), (1, 2))
        return image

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
