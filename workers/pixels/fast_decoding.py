"""From the bytes of an image file to Pillow's resized pixels, in less time. Needs the extra `fast`.

simplejpeg uses the same library as Pillow, libjpeg-turbo, but decodes a whole image at once and straight into an array.
It only gets ordinary JPEG files. Pillow reads all others, and decides about every file that simplejpeg complains of.
"""

import io
from contextlib import suppress
from itertools import product
from pathlib import Path

import numpy as np
import simplejpeg
from PIL import Image, ImageFile, JpegImagePlugin

from quorate.workers.pixels import decoding, image_files, resampling
from quorate.workers.pixels.image_transform import Bytes, ImageTransform

SUBSAMPLINGS = (0, 1, 2)
"""Pillow's numbers for 4:4:4, 4:2:2 and 4:2:0."""


def resized(path: Path, data: bytes, transform: ImageTransform) -> Bytes:
    """The image in the size of a model, uint8 (3, size, size). Raises DataError."""
    pixels = decode_jpeg(data)
    if pixels is None:
        return transform.resized(image_files.decode(path, data), resampling.resize)
    height, width = pixels.shape
    size, box = transform.size_and_crop((width, height))
    return transform.padded(resampling.resize_pixels(pixels, size, box, transform.interpolation))


def decode_jpeg(data: bytes) -> resampling.Pixels | None:
    """The pixels of an ordinary JPEG file; None for any other file."""
    if not data.startswith(b"\xff\xd8"):
        return None
    with suppress(ValueError), decoding.open_image(io.BytesIO(data)) as image:
        if _is_ordinary(image):
            found: Bytes = simplejpeg.decode_jpeg(data, "RGBX", fastdct=False, fastupsample=False, strict=True)
            return found.view(np.uint32)[:, :, 0]
    return None


def agrees_with_pillow() -> bool:
    """Whether some random images get the pixels that the installed Pillow gives them. It may use another library."""
    draw = np.random.default_rng(0)
    for shape, subsampling in product([(48, 64, 3), (37, 21, 3)], SUBSAMPLINGS):
        file = io.BytesIO()
        Image.fromarray(draw.integers(0, 256, shape, dtype=np.uint8)).save(file, "JPEG", subsampling=subsampling)
        pixels = decode_jpeg(file.getvalue())
        if pixels is None or resampling.as_image(pixels).tobytes() != decoding.decode(file.getvalue()).tobytes():
            return False
    return resampling.agrees_with_pillow()


def _is_ordinary(image: ImageFile.ImageFile) -> bool:
    """Versions of libjpeg-turbo may differ in how they smooth progressive files and rare subsamplings."""
    if image.mode != "RGB" or image.info.get("progressive") or not decoding.is_plain(image):
        return False
    return JpegImagePlugin.get_sampling(image) in SUBSAMPLINGS
