"""Tells icons, which the bundled CLIP knows, from other pictures."""

import io
from collections.abc import Sequence
from pathlib import Path

import numpy as np
from PIL import Image

from quorate.pixels.decoding import open_image
from quorate.pixels.image_files import decode, read
from quorate.schemas.errors import DataError

SAMPLE = 20
"""Images of each owner that are looked at."""

ICON_SIDE = 128
"""The most pixels a side of an icon that is not transparent."""

THUMBNAIL, COLOURS, FLAT = 64, 8, 0.55
"""In a thumbnail of an icon with so many pixels a side, so many colours fill at least this share."""

DARK = 64
"""Up to this brightness a corner is black, as in a medical scan."""

MOSTLY = 0.75
"""An owner has icons if this share of its images look like one."""


def has_icons(paths: Sequence[Path]) -> bool:
    """Whether most of these images are icons."""
    sample = paths[:: max(1, len(paths) // SAMPLE)]
    return sum(map(_is_icon, sample)) >= MOSTLY * len(sample)


def _is_icon(path: Path) -> bool:
    """Whether an image is small or transparent, and has a few flat colours. A doubtful one is no icon."""
    try:
        picture = decode(path, data := read(path))
    except DataError:  # `quorate check` reports it
        return False
    with open_image(io.BytesIO(data)) as image:
        is_transparent = image.has_transparency_data and np.asarray(image.convert("RGBA"))[..., 3].min() == 0
        if image.format in ("JPEG", "DICOM") or (max(image.size) > ICON_SIDE and not is_transparent):
            return False
    return _is_flat(picture)


def _is_flat(image: Image.Image) -> bool:
    pixels = np.asarray(image.resize((THUMBNAIL, THUMBNAIL), Image.Resampling.NEAREST))
    colours = pixels.reshape(-1, 3) @ np.array([1 << 16, 1 << 8, 1])  # numbers sort much faster than rows
    counts = np.sort(np.unique(colours, return_counts=True)[1])
    if max(image.size) > THUMBNAIL:
        counts = counts[:-1]  # without the background, because it may be a photo of a product on white
    return bool(counts[-COLOURS:].sum() >= FLAT * counts.sum() and pixels[0, 0].max() > DARK)
