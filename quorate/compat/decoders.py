"""The public names of the former modules `resampling` and `fast_decoding`. Pillow now computes the same pixels."""

import io
from contextlib import suppress

import numpy as np
import numpy.typing as npt
from PIL import Image

from quorate.pixels import decoding
from quorate.pixels.decoding_processes import Decoder, with_pillow
from quorate.pixels.image_transform import FILTERS, Box, Bytes, resize_with_pillow

Floats, Integers = npt.NDArray[np.float64], npt.NDArray[np.int32]
Pixels = npt.NDArray[np.uint32]
"""Lines of pixels. Each has four bytes: red, green, blue and one that is not used."""

BITS, STRIP, SUBSAMPLINGS, KERNELS = 22, 128, (0, 1, 2), FILTERS

resize, resized = resize_with_pillow, with_pillow


def resize_pixels(pixels: Pixels, size: tuple[int, int], box: Box, interpolation: str) -> Bytes:
    """`resize_with_pillow` for an image in an array."""
    return resize_with_pillow(as_image(pixels), size, box, interpolation)


def as_image(pixels: Pixels) -> Image.Image:
    """The pixels as an RGB image."""
    height, width = pixels.shape
    return Image.frombytes("RGB", (width, height), pixels.tobytes(), "raw", "RGBX")


def decode_jpeg(data: bytes) -> Pixels | None:
    """The pixels of a JPEG file; None for any other file."""
    with suppress(ValueError), decoding.open_image(io.BytesIO(data)) as image:
        if image.format == "JPEG":
            return np.array(decoding.decode(data).convert("RGBX")).view(np.uint32)[:, :, 0]
    return None


def agrees_with_pillow() -> bool:
    """Always true."""
    return True


def fastest_decoder() -> Decoder:
    """Pillow. Earlier releases had another decoder."""
    return with_pillow
