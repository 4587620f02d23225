"""Images of noise, and the sizes at which resizing goes wrong most easily."""

import numpy as np
from PIL import Image

EDGES = [(1, 1), (7, 1), (1, 7), (32, 32), (32, 33), (224, 224), (500, 500), (129, 257), (300, 600), (3000, 129)]


def noise(width: int, height: int) -> Image.Image:
    """Many values are 0 or 255, so that sums leave the range of a byte."""
    values = np.random.default_rng(width).integers(-200, 456, (height, width, 3), dtype=np.int16)
    return Image.fromarray(values.clip(0, 255).astype(np.uint8))
