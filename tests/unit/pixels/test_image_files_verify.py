"""A quick look at all pixels of a file finds what decoding it whole would find."""

from pathlib import Path

import numpy as np
import pytest
from PIL import Image

from quorate import DataError
from quorate.pixels import image_files


@pytest.fixture
def picture() -> Image.Image:
    return Image.fromarray(np.random.default_rng(0).integers(0, 255, (200, 300, 3), dtype=np.uint8))


@pytest.mark.parametrize("name", ["a.jpg", "a.png", "a.webp", "a.gif", "a.bmp", "a.tif"])
def test_a_whole_file_passes_and_a_cut_one_is_named(tmp_path: Path, picture: Image.Image, name: str) -> None:
    picture.save(tmp_path / name)
    image_files.verify(tmp_path / name)
    data = (tmp_path / name).read_bytes()
    (tmp_path / name).write_bytes(data[: len(data) * 2 // 3])
    with pytest.raises(DataError, match=f"cannot read .*{name}: "):
        image_files.verify(tmp_path / name)


@pytest.mark.parametrize("mode", ["L", "CMYK"])
def test_a_jpeg_without_red_green_and_blue_passes(tmp_path: Path, picture: Image.Image, mode: str) -> None:
    picture.convert(mode).save(tmp_path / "a.jpg")
    image_files.verify(tmp_path / "a.jpg")
