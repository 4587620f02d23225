"""Brings images to the size of a model, and scales their pixels: open_clip's transform for evaluation, bit for bit.

Depends only on Pillow and numpy, so that a process that decodes images starts quickly.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, Self

import numpy as np
import numpy.typing as npt
from PIL import Image

FILTERS = {"bicubic": Image.Resampling.BICUBIC, "bilinear": Image.Resampling.BILINEAR}

MARGIN = 2
"""With reduced decoding, both sides keep at least this many times the model's size (benchmarks/reduced_decoding.py)."""

Bytes = npt.NDArray[np.uint8]
Box = tuple[int, int, int, int]
"""Left, top, right and bottom."""
Resize = Callable[[Image.Image, tuple[int, int], Box, str], Bytes]


def resize_with_pillow(image: Image.Image, size: tuple[int, int], box: Box, interpolation: str) -> Bytes:
    """Resize an RGB image to a width and a height, and crop it to the box. Returns uint8 (3, rows, columns)."""
    resized = image if image.size == size else image.resize(size, FILTERS[interpolation])
    return np.stack([np.asarray(channel) for channel in resized.crop(box).split()])


@dataclass(frozen=True)
class ImageTransform:
    """size: pixels a side of the square that a model takes. squash: whether the whole image is scaled to that square.

    pad: whether the long side is scaled to `size`, and the short one gets black borders. Without both, the short side
    is scaled to `size`, and the long one is cropped to its middle. mean, std: of each channel. min_side: what
    Quorate passes to `decode` for this model. In an export, `decode` has it as its default.
    """

    size: int
    squash: bool
    interpolation: str
    mean: tuple[float, ...]
    std: tuple[float, ...]
    pad: bool = False
    min_side: int = 0

    @classmethod
    def of(cls, preprocess: Mapping[str, Any], *, reduced_decoding: bool = False) -> Self | None:
        """The transform for these arguments of open_clip's PreprocessCfg; None if this module cannot do the same."""
        size, mode, filter_ = (preprocess.get(name) for name in ("size", "resize_mode", "interpolation"))
        pad = mode == "longest" and not preprocess.get("fill_color")
        if not isinstance(size, int) or not (pad or mode in ("shortest", "squash")) or filter_ not in FILTERS:
            return None
        mean, std = tuple(preprocess["mean"]), tuple(preprocess["std"])
        return cls(size, mode == "squash", filter_, mean, std, pad, MARGIN * size if reduced_decoding else 0)

    def resized(self, image: Image.Image, resize: Resize = resize_with_pillow) -> Bytes:
        """The pixels of an RGB image in the size of the model, uint8 (3, size, size)."""
        return self.padded(resize(image, *self.size_and_crop(image.size), self.interpolation))

    def padded(self, pixels: Bytes) -> Bytes:
        """The pixels in the middle of a black square of the model's size."""
        gaps = [self.size - side for side in pixels.shape[1:]]
        return np.pad(pixels, [(0, 0), *((gap // 2, gap - gap // 2) for gap in gaps)]) if any(gaps) else pixels

    def size_and_crop(self, sides: tuple[int, int]) -> tuple[tuple[int, int], Box]:
        """The width and height to which an image with these sides is scaled, and the part of that which is kept."""
        if self.pad:
            width, height = (max(1, round(side / (max(sides) / self.size))) for side in sides)
            return (width, height), (0, 0, width, height)
        width, height = (self.size if self.squash else int(self.size * side / min(sides)) for side in sides)
        left, top = (round((side - self.size) / 2) for side in (width, height))
        return (width, height), (left, top, left + self.size, top + self.size)

    def scaled(self, pixels: Bytes, out: npt.NDArray[np.float32] | None = None) -> npt.NDArray[np.float32]:
        """The input of the model from the pixels in its size, float32 (3, size, size). out: receives it."""
        mean, std = (np.array(values, dtype=np.float32)[:, None, None] for values in (self.mean, self.std))
        found: npt.NDArray[np.float32] = np.divide(pixels, np.float32(255), out=out, dtype=np.float32)
        found -= mean
        found /= std
        return found
