"""A small folder of images for a site."""

from pathlib import Path

import numpy as np
from PIL import Image


def write_site_images(folder: Path, seed: int = 0) -> None:
    """Ten noisy images in each of the class folders red, green and blue."""
    random = np.random.default_rng(seed)
    for channel, name in enumerate(("red", "green", "blue")):
        (folder / name).mkdir(parents=True)
        for number in range(10):
            pixels = random.integers(0, 128, (8, 8, 3), dtype=np.uint8)
            pixels[..., channel] += 127
            Image.fromarray(pixels).resize((32, 32)).save(folder / name / f"{number}.png")
