"""Drawing tools that all styles share: colours, smooth noise, masks, blur and shrinking.

Images are float64 (S, S, 3) in 0..255, masks float64 (S, S) in 0..1.
"""

import colorsys

import numpy as np
from numpy.typing import NDArray
from PIL import Image, ImageDraw, ImageFilter

from quorate.data.shapes.things import Points

Pixels = NDArray[np.float64]
"""An image, a mask, a field or a colour (3,)."""


def hsv(hue: float, saturation: float, value: float) -> Pixels:
    """A colour; hue wraps around."""
    return 255 * np.array(colorsys.hsv_to_rgb(hue % 1.0, saturation, value))


def far_colour(
    rng: np.random.Generator,
    background: Pixels,
    saturation: tuple[float, float],
    value: tuple[float, float],
    distance: float,
    *,
    hue: float = 0.0,
    hue_distance: tuple[float, float] = (0.0, 1.0),
) -> Pixels:
    """A random colour at this distance (sum over channels) from the background at least, or the twentieth try.

    hue_distance: the range of distances from `hue`, in turns.
    """
    for _ in range(20):
        colour = hsv(hue + rng.uniform(*hue_distance), rng.uniform(*saturation), rng.uniform(*value))
        if np.abs(colour - background).sum() > distance:
            break
    return colour


def flat(size: int, colour: Pixels) -> Pixels:
    """An image of one colour."""
    return np.broadcast_to(colour, (size, size, 3)).copy()


def noise(rng: np.random.Generator, cells: int, size: int, channels: int = 1) -> Pixels:
    """Smooth noise about 0, mostly within +-0.5: a random grid, interpolated. (S, S, channels)."""
    grid = rng.random((channels, cells, cells)).astype(np.float32)
    fields = [Image.fromarray(g).resize((size, size), Image.Resampling.BICUBIC) for g in grid]
    return np.stack([np.asarray(f, dtype=np.float64) for f in fields], axis=2) - 0.5


def mask(size: int, *polygons: Points) -> Pixels:
    """1 inside any of the polygons, else 0."""
    image = Image.new("L", (size, size))
    pen = ImageDraw.Draw(image)
    for points in polygons:
        pen.polygon(corners(points), fill=255)
    return np.asarray(image, dtype=np.float64) / 255


def corners(points: Points) -> list[tuple[float, float]]:
    """The polygon in Pillow's form."""
    return [(float(x), float(y)) for x, y in points]


def rgb(colour: Pixels) -> tuple[int, int, int]:
    """The colour in Pillow's form."""
    red, green, blue = bytes_of(colour).tolist()
    return red, green, blue


def blur(field: Pixels, radius: float) -> Pixels:
    """Gaussian blur of a mask, radius in pixels."""
    image = Image.fromarray((255 * field).astype(np.uint8)).filter(ImageFilter.GaussianBlur(radius))
    return np.asarray(image, dtype=np.float64) / 255


def over(image: Pixels, colour: Pixels, cover: Pixels) -> Pixels:
    """The image, covered with a colour or another image where the mask is 1."""
    result, inside = image.copy(), cover > 0
    paint = colour[inside] if colour.ndim == 3 else colour
    result[inside] += cover[inside][:, None] * (paint - result[inside])
    return result


def bytes_of(image: Pixels) -> NDArray[np.uint8]:
    """Clipped to 0..255 and rounded down."""
    return np.clip(image, 0, 255).astype(np.uint8)


def shrink(image: Pixels, size: int) -> Pixels:
    """The image at a smaller size. Each pixel is the mean of those that it covers."""
    small = Image.fromarray(bytes_of(image)).resize((size, size), Image.Resampling.BOX)
    return np.asarray(small, dtype=np.float64)
