"""The compiled resizing gives Pillow's pixels."""

import numpy as np
import pytest

from quorate.workers.pixels import resampling
from quorate.workers.pixels.image_transform import ImageTransform
from tests.support.noise_images import EDGES, noise


@pytest.mark.parametrize("interpolation", ["bicubic", "bilinear"])
@pytest.mark.parametrize("squash", [False, True])
@pytest.mark.parametrize("size", [32, 224])
def test_the_pixels_are_pillows(size: int, squash: bool, interpolation: str) -> None:
    transform = ImageTransform(size, squash, interpolation, (), ())
    for width, height in EDGES + np.random.default_rng(0).integers(8, 3 * size, (40, 2)).tolist():
        image = noise(width, height)
        assert np.array_equal(transform.resized(image, resampling.resize), transform.resized(image)), image.size
