"""Resizes an image with loops that Numba compiles. The pixels are those of Pillow's `Image.resize`, bit for bit.

Pillow resizes the width and then the height. It rounds its weights to 22 binary places, and the result of each pass to
bytes. The same integer sums are computed here for whole lines at once, which lets the processor use vector
instructions, and only for the pixels that a crop keeps. Needs the extra `fast`.
"""

from collections.abc import Iterator
from functools import lru_cache
from itertools import product

import numpy as np
import numpy.typing as npt
from numba import njit
from PIL import Image

from quorate.workers.pixels.image_transform import Box, Bytes, resize_with_pillow

Floats = npt.NDArray[np.float64]
Integers = npt.NDArray[np.int32]
Pixels = npt.NDArray[np.uint32]
"""Lines of pixels. Each has four bytes: red, green, blue and one that is not used."""

BITS = 22
"""Binary places of a weight."""

STRIP = 128
"""Rows whose width is resized together. A large image is never copied whole."""


def resize(image: Image.Image, size: tuple[int, int], box: Box, interpolation: str) -> Bytes:
    """The same as `resize_with_pillow`."""
    if _is_tall(image.size, size):
        return resize_with_pillow(image, size, box, interpolation)
    return _resize(_strips(image), image.size, size, box, interpolation)


def resize_pixels(pixels: Pixels, size: tuple[int, int], box: Box, interpolation: str) -> Bytes:
    """The same for an image in an array."""
    height, width = pixels.shape
    if _is_tall((width, height), size):
        return resize_with_pillow(as_image(pixels), size, box, interpolation)
    strips = (pixels[top : top + STRIP] for top in range(0, height, STRIP))
    return _resize(strips, (width, height), size, box, interpolation)


def as_image(pixels: Pixels) -> Image.Image:
    """The pixels as an RGB image."""
    height, width = pixels.shape
    return Image.frombytes("RGB", (width, height), pixels.tobytes(), "raw", "RGBX")


def agrees_with_pillow() -> bool:
    """Whether some random images get the pixels that the installed Pillow gives them. A later one may differ."""
    draw = np.random.default_rng(0)
    for (width, height), interpolation in product([(90, 90), (200, 50), (60, 88), (9, 14)], KERNELS):
        image = Image.fromarray(draw.integers(0, 256, (height, width, 3), dtype=np.uint8))
        arguments = image, (32, 32), (0, 0, 32, 32), interpolation
        if not np.array_equal(resize(*arguments), resize_with_pillow(*arguments)):
            return False
    return True


def _is_tall(old: tuple[int, int], new: tuple[int, int]) -> bool:
    """Whether some versions of Pillow would resize the height first."""
    return old[1] - new[1] > max(0, 2 * (old[0] - new[0]))


def _resize(strips: Iterator[Pixels], old: tuple[int, int], new: tuple[int, int], box: Box, kernel: str) -> Bytes:
    left, top, right, bottom = box
    across = _weights(old[0], new[0], range(left, right), kernel)
    down = _weights(old[1], new[1], range(top, bottom), kernel)
    rows = np.concatenate([_transposed(_mix(_transposed(strip), *across)) for strip in strips])
    return _channels(_mix(rows, *down))


def _strips(image: Image.Image) -> Iterator[Pixels]:
    for top in range(0, image.height, STRIP):
        strip = image.crop((0, top, image.width, min(top + STRIP, image.height)))
        yield np.frombuffer(strip.tobytes("raw", "RGBX"), np.uint32).reshape(strip.height, strip.width)


def _triangle(x: Floats) -> Floats:
    return np.maximum(1.0 - x, 0.0)


def _cubic(x: Floats) -> Floats:
    """Keys' cubic convolution kernel with a = -0.5."""
    return np.where(x < 1, (1.5 * x - 2.5) * x * x + 1, np.where(x < 2, (((x - 5) * x + 8) * x - 4) * -0.5, 0.0))


KERNELS = {"bilinear": (_triangle, 1), "bicubic": (_cubic, 2)}
"""The weight of a pixel by its distance, and the distance from which it is 0."""


@lru_cache(maxsize=256)
def _weights(old: int, new: int, kept: range, interpolation: str) -> tuple[Integers, Integers]:
    """For each kept line of `new` ones: which of the `old` lines make it, and their weights. Both (kept, 3 n)."""
    kernel, radius = KERNELS[interpolation]
    stretch = max(old / new, 1.0)
    centres = (np.arange(kept.start, kept.stop)[:, None] + 0.5) * (old / new)
    first, end = ((centres + side * radius * stretch + 0.5).astype(int).clip(0, old) for side in (-1, 1))
    most = int((end - first).max())
    sources = first + np.arange(most + -most % 3)
    weights = kernel(np.abs((sources - centres + 0.5) * (1 / stretch))) * (sources < end)
    weights /= weights.cumsum(axis=1)[:, -1:]  # `sum` adds in another order
    rounded = (weights * 2**BITS + np.copysign(0.5, weights)).astype(np.int32)
    return np.minimum(sources, old - 1).astype(np.int32), rounded


@njit(cache=True, nogil=True)
def _mix(lines: Pixels, sources: Integers, weights: Integers) -> Pixels:
    """Weighted sums of lines. Three are added at a time, which saves reading and writing the sums."""
    length = lines.shape[1]
    new = np.empty((len(sources), length), np.uint32)
    red, green, blue = np.empty(length, np.int32), np.empty(length, np.int32), np.empty(length, np.int32)
    for i in range(len(new)):
        for j in range(length):
            red[j] = green[j] = blue[j] = 1 << (BITS - 1)
        for k in range(0, sources.shape[1], 3):
            a, b, c = lines[sources[i, k]], lines[sources[i, k + 1]], lines[sources[i, k + 2]]
            u, v, w = weights[i, k], weights[i, k + 1], weights[i, k + 2]
            for j in range(length):
                x, y, z = a[j], b[j], c[j]
                red[j] += u * (x & 255) + v * (y & 255) + w * (z & 255)
                green[j] += u * (x >> 8 & 255) + v * (y >> 8 & 255) + w * (z >> 8 & 255)
                blue[j] += u * (x >> 16 & 255) + v * (y >> 16 & 255) + w * (z >> 16 & 255)
        for j in range(length):
            new[i, j] = _level(red[j]) | _level(green[j]) << 8 | _level(blue[j]) << 16
    return new


@njit(cache=True, nogil=True)
def _level(total: np.int32) -> np.int32:
    """A weighted sum as a number from 0 to 255."""
    return min(max(np.int32(total >> BITS), np.int32(0)), np.int32(255))


@njit(cache=True, nogil=True)
def _transposed(lines: Pixels) -> Pixels:
    """Rows as columns. Eight at a time stay in the processor's cache."""
    count, length = lines.shape
    turned = np.empty((length, count), np.uint32)
    for block in range(count // 8):
        for j in range(length):
            for i in range(8):
                turned[j, 8 * block + i] = lines[8 * block + i, j]
    for i in range(count - count % 8, count):
        for j in range(length):
            turned[j, i] = lines[i, j]
    return turned


@njit(cache=True, nogil=True)
def _channels(rows: Pixels) -> Bytes:
    height, width = rows.shape
    channels = np.empty((3, height, width), np.uint8)
    for channel in range(3):
        for i in range(height):
            for j in range(width):
                channels[channel, i, j] = rows[i, j] >> (8 * channel)
    return channels
