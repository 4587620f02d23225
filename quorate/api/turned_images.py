"""Compares an image in memory with the file that it was read from, and refuses it if it is turned or mirrored."""

import os
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from itertools import product
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
from numpy.lib.stride_tricks import sliding_window_view
from PIL import Image, ImageChops, ImageOps

from quorate.infra.disk.file_status import is_file
from quorate.pixels import image_files
from quorate.pixels.decoding import SUFFIXES, decode
from quorate.schemas.errors import DataError

Outline = npt.NDArray[np.float64]

SIDE = 32
"""Pixels a side at which two pictures are compared."""

CROPS = (1.0, 0.875)
"""The shares of the shorter side that usual transforms keep."""

PART, LEAST_SHARE, STEPS, LONGEST = 16, 0.2, 24, 160
"""The search for a crop: its pixels a side, the least share of a side that it keeps, how many sizes are tried, and the
most pixels a side of the picture that is searched."""

BILINEAR = Image.Resampling.BILINEAR

FARTHEST, TIMES, MARGIN = 0.05, 5, 0.005
"""Distances are 1 minus the correlation. A turned file is at most FARTHEST from the image, and the upright one is
TIMES as far plus MARGIN. So a symmetric picture is never called turned."""

TURNS = {
    Image.Transpose.TRANSPOSE: "transposed (its rows and columns are swapped)",
    Image.Transpose.FLIP_LEFT_RIGHT: "flipped from left to right",
    Image.Transpose.FLIP_TOP_BOTTOM: "flipped upside down",
    Image.Transpose.ROTATE_90: "rotated to the left",
    Image.Transpose.ROTATE_180: "rotated by 180 degrees",
    Image.Transpose.ROTATE_270: "rotated to the right",
    Image.Transpose.TRANSVERSE: "transposed and rotated by 180 degrees",
}

IN_MONAI = "in MONAI, write LoadImage(reverse_indexing=False), or swap_ij=False for DICOM"
IN_TRANSFORMS = "remove the transform that turns it, or that ignores a photo's orientation"


@dataclass(frozen=True)
class _Fit:
    """turn: None for upright."""

    turn: Image.Transpose | None
    distance: float


def named_file(image: Any, item: Mapping[str, Any]) -> Path | None:
    """Return the file that an image names, as those of MONAI do, or else another value of its item."""
    values = [getattr(image, "meta", None), *item.values()]
    names = (own.get("filename_or_obj") if isinstance(own, Mapping) else own for own in values)
    paths = (Path(name) for name in names if isinstance(name, str | os.PathLike))
    return next((path for path in paths if path.suffix.lower() in SUFFIXES and _is_there(path)), None)


def refuse_turned(image: Any, data: bytes, file: Path) -> None:
    """Raise DataError if the image, whose encoding is `data`, shows the file turned. Other changes do not count."""
    try:
        shown = decode(data, min_side=0)
        turn = _turn(shown, image_files.decode(file, image_files.read(file), 4 * max(SIDE, *shown.size)))
    except DataError, ValueError:
        return  # there is nothing to compare
    if turn is not None:
        raise DataError(
            f"the image is {TURNS[turn]}, compared with its file {file}, but a model reads files upright",
            hint=f"pass the path as the image, or {IN_MONAI if hasattr(image, 'meta') else IN_TRANSFORMS}; "
            "if you mean to turn it, pass a list of plain arrays that name no file",
        )


def _is_there(path: Path) -> bool:
    """A caption may end like the name of a file, and be too long for one."""
    try:
        return is_file(path)
    except OSError, ValueError:
        return False


def _turn(image: Image.Image, original: Image.Image) -> Image.Transpose | None:
    """The turn that makes the image of the original; None if it may be upright, or if nothing fits."""
    if _upright_distance(_outlines(image), _outlines(original)) <= MARGIN:
        return None
    fits = [fit for pair in _pairs(image, original) for fit in _fits(*pair)]
    best = min((fit for fit in fits if fit.turn is not None), key=lambda fit: fit.distance)
    limit = TIMES * best.distance + MARGIN
    if best.distance > FARTHEST or any(fit.distance <= limit for fit in fits if fit.turn is None):
        return None
    return None if _is_some_part(image, original, limit) else best.turn


def _pairs(image: Image.Image, original: Image.Image) -> Iterator[tuple[Image.Image, Image.Image]]:
    """Both as they are, and without padding. The original's own border may have the colour of the padding."""
    yield image, original
    if (inner := _without_border(image)).size != image.size and min(inner.size) > 2:
        sharp = ImageOps.crop(inner, 1)  # resizing blurs the edge
        yield from product((inner, sharp), (original, _without_border(original)))


def _fits(image: Image.Image, original: Image.Image) -> Iterator[_Fit]:
    """How far the image is from each view of the original, upright and turned."""
    own = _outlines(image)
    for view in map(_small, _views(original, image.size)):
        yield _Fit(None, _upright_distance(own, _outlines(view)))
        for turn in TURNS:
            yield _Fit(turn, float(1 - (own * _outlines(view.transpose(turn))).sum(axis=1).max()))


def _upright_distance(one: Outline, other: Outline) -> float:
    """The sign does not count, because the negative of a ramp looks like its mirror image."""
    return float(1 - abs((one * other).sum(axis=1)).max())


def _views(image: Image.Image, size: tuple[int, int]) -> Iterator[Image.Image]:
    """The whole picture, the squares in its middle, and what a centre crop of this size keeps, also sideways."""
    squares = [(side, side) for side in (max(1, round(share * min(image.size))) for share in CROPS)]
    sizes = (image.size, *squares, size, size[::-1])
    for width, height in {(min(width, image.width), min(height, image.height)) for width, height in sizes}:
        spare = image.width - width, image.height - height
        for left, top in product(*({own // 2, own - own // 2} for own in spare)):  # libraries round differently
            yield image.crop((left, top, left + width, top + height))


def _without_border(image: Image.Image) -> Image.Image:
    """The picture without padding, which has the colour of its last pixel."""
    padding = Image.new("RGB", image.size, image.getpixel((image.width - 1, image.height - 1)))
    return image.crop(ImageChops.difference(image, padding).getbbox())


def _is_some_part(image: Image.Image, original: Image.Image, limit: float) -> bool:
    """Whether an upright crop is as near as the limit. One beside the middle may look like the turned middle."""
    own = _unit(np.asarray(image.convert("F").resize((PART, PART), BILINEAR), np.float64).ravel())
    grey = original.convert("F")
    for size in np.geomspace(PART, PART / LEAST_SHARE, STEPS).round():
        zoom = size / PART * max(image.width / grey.width, image.height / grey.height)
        sides = round(zoom * PART * grey.width / image.width), round(zoom * PART * grey.height / image.height)
        if max(sides) <= LONGEST:
            parts = sliding_window_view(np.asarray(grey.resize(sides, BILINEAR), np.float64), (PART, PART))
            if 1 - abs(_unit(parts.reshape(-1, PART * PART)) @ own).max() <= limit:
                return True
    return False


def _small(image: Image.Image) -> Image.Image:
    return image.resize((SIDE, SIDE), BILINEAR)


def _outlines(image: Image.Image) -> Outline:
    """Two rows: the brightness, and the ranks within each colour, which no change of the contrast alters."""
    small = _small(image)
    colours = np.asarray(small).reshape(-1, 3).T
    ranks = np.sum([_ranks(colour) for colour in colours], axis=0)
    return _unit(np.stack([np.asarray(small.convert("F"), np.float64).ravel(), ranks]))


def _ranks(levels: npt.NDArray[np.uint8]) -> Outline:
    """Equal levels share their mean rank."""
    counts = np.bincount(levels)
    return np.asarray((counts.cumsum() - counts / 2)[levels], np.float64)


def _unit(rows: Outline) -> Outline:
    """Each row with mean 0 and length 1, or zeros if it is flat."""
    centred: Outline = rows - rows.mean(axis=-1, keepdims=True)
    lengths = np.linalg.norm(centred, axis=-1, keepdims=True)
    return centred / np.where(lengths > 1, lengths, np.inf)
