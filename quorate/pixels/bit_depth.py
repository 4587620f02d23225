"""Turns more than 8 bits per channel into 8. A part of `decoding`.

A 16-bit file often uses fewer bits, for instance from a microscope or an X-ray detector, and would be nearly black. So
white is the largest value of the fewest bits (8, 10, 12, 14 or 16) that hold the brightest pixel and the maximum that
the file declares (PNG's sBIT, TIFF's MaxSampleValue). Floats have the same steps, beginning with 0 to 1. With negative
values the lowest is black; beyond 16 bits the brightest is white.

A value that the file declares as "no data" does not count for this. GDAL's is black, like a value that is no number.
PNG's is transparent.
"""

import io
import sys
from collections.abc import Callable
from contextlib import AbstractContextManager
from typing import Any, BinaryIO

import numpy as np
import numpy.typing as npt
from PIL import Image, ImageFile, ImageOps

BITS, PHOTOMETRIC, PLANES, LARGEST_SAMPLE, NO_DATA = 0x0102, 0x0106, 0x011C, 0x0119, 0xA481
"""Tags of TIFF. The last is GDAL_NODATA."""

EXTREME = 1e38
"""Beyond this, "no data" means the largest or the lowest float. Programs round these differently."""

OTHER_BYTE_ORDER = {"B": "L", "L": "B", "N": "B" if sys.byteorder == "little" else "L"}
"""By Pillow's letters for big, little and native."""

Opened = AbstractContextManager[ImageFile.ImageFile]
Open = Callable[[BinaryIO], Opened]
Mask = npt.NDArray[np.bool_]
NoData = float | tuple[int, ...] | None


def raw_mode(image: ImageFile.ImageFile) -> str:
    """Pillow's name for the pixel format in the file, e.g. `RGB;16B`. Known only before the pixels are loaded."""
    arguments: Any = image.tile[0].args if image.tile else ""
    return str(arguments[0]) if isinstance(arguments, tuple) else str(arguments)


def is_deep(image: ImageFile.ImageFile) -> bool:
    """Whether the file has more than 8 bits per channel."""
    return image.mode[0] in "IF" or ";16" in raw_mode(image)


def eight_bits(image: ImageFile.ImageFile, data: bytes, open_image: Open, *, heeds_no_data: bool = True) -> Image.Image:
    """The image with at most 8 bits per channel. data: the whole file. open_image: opens it once more.

    heeds_no_data: False lets the value for "no data" count for the brightness.
    """
    if not is_deep(image):
        return image
    declared, no_data = _declared_maximum(image, data), declared_no_data(image) if heeds_no_data else None
    if image.mode[0] not in "IF":
        return _eight_bits_of_colour(image, open_image(io.BytesIO(data)), declared, no_data)
    values = np.asarray(image)
    levels, limits = _levels(image, values, declared, _missing(values, no_data))
    grey = Image.fromarray(levels)
    if tiff_tags(image).get(PHOTOMETRIC) == 0:  # a negative, which Pillow inverts only if it has 8 bits
        grey = ImageOps.invert(grey)
    return _with_transparent_colour(grey, image, limits)


def declared_no_data(image: Image.Image) -> NoData:
    """The value that stands for a missing pixel: GDAL's tag of a TIFF, or the transparent colour of a PNG."""
    try:
        return float(str(tiff_tags(image).get(NO_DATA)).strip("\0"))
    except ValueError:
        colour: NoData = image.info.get("transparency")
        return colour


def _missing(values: npt.NDArray[Any], no_data: NoData) -> Mask:
    """Which of the values stand for no data."""
    if no_data is None:
        return np.asarray(False)
    if isinstance(no_data, tuple):
        return np.broadcast_to((values == no_data).all(axis=2, keepdims=True), values.shape)
    if values.dtype.kind == "f":
        return np.asarray(values * np.sign(no_data) > EXTREME if abs(no_data) > EXTREME else values == no_data)
    return np.asarray(values == (no_data - 2**32 if no_data >= 2**31 else no_data))  # Pillow's 32 bits are signed


def _levels(
    image: Image.Image, values: npt.NDArray[Any], declared: int, missing: Mask
) -> tuple[npt.NDArray[np.uint8], tuple[float, float]]:
    """The values with 8 bits, and the limits by which they were scaled."""
    limits = _black_and_white(values[~missing] if missing.any() else values, declared)
    if missing.any() and "transparency" not in image.info:
        values = np.where(missing, np.float32("nan"), values)
    return _scaled(values, *limits), limits


def _eight_bits_of_colour(image: ImageFile.ImageFile, again: Opened, declared: int, no_data: NoData) -> Image.Image:
    """The colour image with 8 bits: Pillow's upper byte of 16 bits, or both bytes if that one may not be enough."""
    raw, upper = raw_mode(image), np.asarray(image)
    is_bright = upper[..., :3].max() >= 64
    if (is_bright and no_data is None) or raw.startswith(("CMYK", "RGBa")):
        return _with_transparent_colour(image, image, (0, 2**16))
    values = upper.astype(np.uint16) << 8 | _lower_bytes(again)
    colour, alpha = values[..., :3], values[..., 3:]
    missing = _missing(colour, no_data)
    if is_bright and not missing.any():
        return _with_transparent_colour(image, image, (0, 2**16))
    levels, limits = _levels(image, colour, declared, missing)
    planes = [levels, _scaled(alpha, *_black_and_white(alpha, declared))]
    return _with_transparent_colour(Image.fromarray(np.concatenate(planes, axis=2)), image, limits)


def _lower_bytes(opened: Opened) -> npt.NDArray[np.uint8]:
    """The lower bytes of 16-bit pixels, which are the upper ones when the file is read in the other byte order."""
    with opened as image:
        grey = raw_mode(image) == "LA;16B"
        _change_raw_mode(image, lambda raw: "RGBA" if grey else raw[:-1] + OTHER_BYTE_ORDER[raw[-1]])
        lower: npt.NDArray[np.uint8] = np.asarray(image)
    return lower[..., [1, 1, 1, 3]] if grey else lower  # for grey with alpha these are all four bytes


def separate_planes(image: ImageFile.ImageFile) -> None:
    """In a 16-bit TIFF that stores all red before all green, Pillow would take each byte for a pixel."""
    tags = tiff_tags(image)
    if tags.get(PLANES) == 2 and 16 in tags.get(BITS, ()) and len(raw_mode(image)) == 1:
        _change_raw_mode(image, lambda raw: f"{raw};16{'L' if tags.prefix == b'II' else 'B'}")


def _change_raw_mode(image: ImageFile.ImageFile, change: Callable[[str], str]) -> None:
    """Change how the pixels will be unpacked."""
    for i, tile in enumerate(image.tile):
        args: Any = (change(tile.args[0]), *tile.args[1:]) if isinstance(tile.args, tuple) else change(str(tile.args))
        image.tile[i] = tile._replace(args=args)


def _with_transparent_colour(shown: Image.Image, image: Image.Image, limits: tuple[float, float]) -> Image.Image:
    """`shown`, with the colour that means transparent scaled to 8 bits, too."""
    colour = image.info.get("transparency")
    if colour is not None:
        scaled = _scaled(np.array(colour), *limits).tolist()
        shown.info["transparency"] = tuple(scaled) if isinstance(scaled, list) else scaled
    return shown


def _black_and_white(values: npt.NDArray[Any], declared: int) -> tuple[float, float]:
    """The value that is black, and the first one beyond white. declared: the file's own maximum, or 0."""
    finite = values[np.isfinite(values)] if values.dtype.kind == "f" else values
    lowest, highest = (float(finite.min()), float(finite.max())) if finite.size else (0.0, 0.0)
    highest = max(highest, declared)
    if lowest < 0 or highest >= 2**16:
        black = min(lowest, 0.0)
        return black, max(highest, black + 1)
    if values.dtype.kind == "f":
        return 0.0, next(2.0**bits for bits in range(0, 17, 2) if highest <= 2**bits)
    return 0.0, next(2.0**bits for bits in range(8, 17, 2) if highest < 2**bits)


def _scaled(values: npt.NDArray[Any], black: float, white: float) -> npt.NDArray[np.uint8]:
    """The values from 0 for black to 255 for white."""
    scaled = np.asarray(values, dtype=np.float32) - np.float32(black)
    scaled *= np.float32(256 / (white - black))
    levels: npt.NDArray[np.uint8] = np.nan_to_num(scaled).clip(0, 255).astype(np.uint8)
    return levels


def _declared_maximum(image: Image.Image, data: bytes) -> int:
    """The largest pixel value that the file declares; 0 if it declares none, or simply that of 16 bits."""
    tags = tiff_tags(image)
    if image.format == "PNG":
        largest = 2 ** _significant_bits(data) - 1
    elif LARGEST_SAMPLE in tags:
        largest = int(np.max(tags[LARGEST_SAMPLE]))
    else:
        largest = 2 ** int(np.max(tags.get(BITS, 16))) - 1
    return largest if largest < 2**16 - 1 else 0


def _significant_bits(data: bytes) -> int:
    """The value of a PNG's sBIT chunk, at most 16; 0 if there is none."""
    at = 8
    while (kind := data[at + 4 : at + 8]) not in (b"IDAT", b""):
        size = int.from_bytes(data[at : at + 4], "big")
        if kind == b"sBIT":
            return int(min(16, *data[at + 8 : at + 8 + size]))
        at += size + 12
    return 0


def tiff_tags(image: Image.Image) -> Any:
    """The tags of a TIFF file; none for other formats."""
    return getattr(image, "tag_v2", {})
