"""Compares an image in memory with the file that it was read from, and refuses it if it is turned or mirrored."""

import os
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import numpy.typing as npt
from PIL import Image

from quorate.infra.disk.file_status import is_file
from quorate.pixels import image_files
from quorate.pixels.decoding import SUFFIXES, decode
from quorate.schemas.errors import DataError

Outline = npt.NDArray[np.float64]

SIDE = 32
"""Pixels a side at which two pictures are compared."""

CROPS = (1.0, 0.875)
"""The shares of the shorter side that usual transforms keep."""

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


def named_file(image: Any, item: Mapping[str, Any]) -> Path | None:
    """Return the file that an image names, as those of MONAI do, or else another value of its item."""
    values = [getattr(image, "meta", None), *item.values()]
    names = (own.get("filename_or_obj") if isinstance(own, Mapping) else own for own in values)
    paths = (Path(name) for name in names if isinstance(name, str | os.PathLike))
    return next((path for path in paths if path.suffix.lower() in SUFFIXES and _is_there(path)), None)


def refuse_turned(image: Any, data: bytes, file: Path) -> None:
    """Raise DataError if the image, whose encoding is `data`, shows the file turned. Other changes do not count."""
    try:
        turn = _turn(decode(data), image_files.decode(file, image_files.read(file), 4 * SIDE))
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
    """The turn that makes the image of the original; None if it is upright, or if nothing fits."""
    own = _outline(_small(image))
    views = list(map(_small, _views(original)))
    upright = min(1 - abs(own @ _outline(view)) for view in views)  # the negative of a ramp looks like its mirror image
    distances = {turn: min(1 - own @ _outline(view.transpose(turn)) for view in views) for turn in TURNS}
    least = min(distances.values())
    if least > FARTHEST or upright <= TIMES * least + MARGIN:
        return None
    return min(distances, key=distances.__getitem__)


def _views(image: Image.Image) -> Iterator[Image.Image]:
    """The whole picture, and the squares in its middle."""
    yield image
    for side in (max(1, round(share * min(image.size))) for share in CROPS):
        left, top = (image.width - side) // 2, (image.height - side) // 2
        yield image.crop((left, top, left + side, top + side))


def _small(image: Image.Image) -> Image.Image:
    return image.convert("F").resize((SIDE, SIDE), Image.Resampling.BILINEAR)


def _outline(image: Image.Image) -> Outline:
    """The pixels with mean 0 and length 1, or zeros if the picture is flat."""
    pixels = np.asarray(image, np.float64).ravel()
    centred: Outline = pixels - pixels.mean()
    length = float(np.linalg.norm(centred))
    return centred / length if length > 1 else np.zeros_like(centred)
