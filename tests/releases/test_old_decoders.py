"""Programs that used the modules of the extra `fast` get the same pixels from Pillow."""

from importlib import import_module
from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from quorate.pixels.decoding import decode
from quorate.pixels.image_transform import ImageTransform
from tests.support.odd_images import picture, saved


@pytest.mark.filterwarnings("ignore:.* is now quorate:DeprecationWarning")
@pytest.mark.parametrize("package", ["quorate.workers.data", "quorate.workers.pixels"])
def test_the_former_decoder_gives_the_pixels_of_pillow(package: str) -> None:
    fast, resampling = import_module(f"{package}.fast_decoding"), import_module(f"{package}.resampling")
    image = Image.fromarray(picture())
    transform, jpeg = ImageTransform(8, True, "bicubic", (), ()), saved(image, "JPEG")
    expected, pixels = transform.resized(decode(jpeg)), fast.decode_jpeg(jpeg)
    assert np.array_equal(fast.resized(Path("a.jpg"), jpeg, transform), expected)
    assert np.array_equal(resampling.resize_pixels(pixels, (8, 8), (0, 0, 8, 8), "bicubic"), expected)
    assert fast.decode_jpeg(saved(image, "PNG")) is None
