"""Compares pictures by their thumbnails, as evidence of which images belong together."""

from dataclasses import dataclass

import numpy as np
import numpy.typing as npt
from PIL import Image

from quorate.data import thumbnails

SIDE = 16
"""Pixels a side at which shapes are compared."""

DECODED_SIDE = 2 * thumbnails.SIDE
"""A JPEG is decoded with at least so many pixels a side."""

BLACK, MARGIN = 12, 2
"""The brightest level that is black, and how many pixels beside it do not count either."""

QUANTILES = (0.05, 0.25, 0.5, 0.75, 0.95)
WEIGHTS = (1, 3, 3, 3)
"""Of brightness, the two planes of colour, and the steps between pixels, which vary less than the brightness."""


@dataclass(frozen=True)
class Look:
    """shapes: the grey picture in its 8 turns and mirror images, each of length 1. tones: its colours and texture.

    thumbnail: as in `thumbnails`.
    """

    shapes: npt.NDArray[np.float32]
    tones: npt.NDArray[np.float32]
    thumbnail: bytes


def look_at(image: Image.Image) -> Look:
    """The look of an RGB image of any size."""
    square = image.resize((thumbnails.SIDE,) * 2, Image.Resampling.BILINEAR).convert("YCbCr")
    grey, *colours = np.asarray(square, np.float32).transpose(2, 0, 1)
    small = grey.reshape(SIDE, len(grey) // SIDE, SIDE, -1).mean(axis=(1, 3)) - grey.mean()
    small /= np.linalg.norm(small) or 1
    shapes = [side[::down, ::right].ravel() for side in (small, small.T) for down in (1, -1) for right in (1, -1)]
    inside = _inside(grey)
    planes = np.sort([plane[inside] for plane in (grey, *colours, np.hypot(*np.gradient(grey)))])
    tones = planes[:, (np.array(QUANTILES) * planes.shape[1]).astype(int)] * np.array(WEIGHTS)[:, None]
    return Look(np.array(shapes, np.float32), tones.astype(np.float32).ravel(), thumbnails.packed(square))


def _inside(grey: npt.NDArray[np.float32]) -> npt.NDArray[np.bool_]:
    """The pixels that are not at or near black, with which tools fill the corners of a picture that they turn."""
    inside = grey > BLACK
    for lines in (inside, inside.T) * MARGIN:
        lines[1:] &= lines[:-1]
        lines[:-1] &= lines[1:]
    return inside if inside.mean() > 0.1 else np.ones_like(inside)
