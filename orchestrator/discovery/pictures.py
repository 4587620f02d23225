"""Compares pictures by their thumbnails, as evidence of which images belong together."""

from dataclasses import dataclass
from pathlib import Path

import numpy as np
import numpy.typing as npt
from numpy.lib.stride_tricks import sliding_window_view

from quorate.schemas.errors import DataError
from quorate.workers.data import thumbnails
from quorate.workers.data._opened_once import remembered
from quorate.workers.pixels import image_files

SIDE = 16
"""Pixels a side at which shapes are compared."""

BLACK = 12

QUANTILES = (0.05, 0.25, 0.5, 0.75, 0.95)
WEIGHTS = (1, 3, 3, 3)
"""Of brightness, the two planes of colour, and the steps between pixels, which vary less than the brightness."""


@dataclass(frozen=True)
class Look:
    """shapes: the grey picture in its 8 turns and mirror images, each of length 1. tones: its colours and texture."""

    shapes: npt.NDArray[np.float32]
    tones: npt.NDArray[np.float32]

    def correlation(self, other: "Look") -> float:
        """Up to 1 for the same picture, also if it is turned or mirrored."""
        return float((self.shapes @ other.shapes[0]).max())

    def likeness(self, other: "Look") -> tuple[float, float]:
        """How alike two pictures are in their shapes, and in their tones. Higher is more alike."""
        return self.correlation(other), -float(np.abs(self.tones - other.tones).sum())


@remembered
def look_of(path: Path) -> Look | None:
    """None if the file cannot be read."""
    try:
        data = image_files.read(path)
        image = thumbnails._small_jpeg(data) or thumbnails._squashed(image_files.decode(path, data))
    except DataError:  # `quorate check` reports it
        return None
    grey, *colours = np.asarray(image.convert("YCbCr"), np.float32).transpose(2, 0, 1)
    small = grey.reshape(SIDE, len(grey) // SIDE, SIDE, -1).mean(axis=(1, 3)) - grey.mean()
    small /= np.linalg.norm(small) or 1
    shapes = [np.rot90(side, turns).ravel() for side in (small, small.T) for turns in range(4)]
    inside = _inside(grey)
    planes = (grey, *colours, np.hypot(*np.gradient(grey)))
    tones = [weight * np.quantile(plane[inside], QUANTILES) for weight, plane in zip(WEIGHTS, planes, strict=True)]
    return Look(np.array(shapes, np.float32), np.array(tones, np.float32).ravel())


def _inside(grey: npt.NDArray[np.float32]) -> npt.NDArray[np.bool_]:
    """The pixels that are not at or near black, with which tools fill the corners of a picture that they turn."""
    near = sliding_window_view(np.pad(grey, 2, mode="edge"), (5, 5)).min(axis=(2, 3))
    inside: npt.NDArray[np.bool_] = near > BLACK
    return inside if inside.mean() > 0.1 else np.ones_like(inside)
