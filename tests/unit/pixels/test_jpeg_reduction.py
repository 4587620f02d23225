"""Which JPEG files are decoded at a reduced size, and that they show the same picture."""

import io
import re

import imagecodecs
import numpy as np
import pytest
from PIL import Image

from quorate.data import thumbnails
from quorate.pixels import decoding
from quorate.pixels.decoding import decode
from quorate.pixels.jpeg_reduction import factor


def picture(width=320, height=240):
    colours = np.random.default_rng(0).integers(0, 255, (3, 4, 3), dtype=np.uint8)
    return Image.fromarray(colours).resize((width, height))


def saved(image, kind="JPEG", **options):
    file = io.BytesIO()
    image.save(file, kind, **options)
    return file.getvalue()


def turned(orientation):
    exif = Image.Exif()
    exif[decoding.ORIENTATION] = orientation
    return saved(picture(), exif=exif)


PLAIN = saved(picture())
VARIANTS = {
    "plain": PLAIN,
    "grey": saved(picture().convert("L")),
    "cmyk": saved(picture().convert("CMYK")),
    "progressive": saved(picture(), progressive=True),
    "full colour resolution": saved(picture(), subsampling=0),
    "two pictures": saved(picture(), "MPO", save_all=True, append_images=[picture(64, 48)]),
    "long profile": saved(picture(), icc_profile=bytes(200_000)),
    "preview in the header": saved(picture(), comment=saved(picture(16, 12))),
    "bytes between segments": PLAIN.replace(b"\xff\xdb", b"\0\1\xff\xff\xdb", 1),
} | {f"orientation {n}": turned(n) for n in range(2, 9)}


@pytest.mark.parametrize(
    ("size", "expected"),
    [
        ((500, 63), (500, 63)),
        ((64, 64), (32, 32)),
        ((127, 301), (64, 151)),
        ((128, 12_800), (32, 3200)),
        ((257, 256), (33, 32)),
        ((1024, 1024), (128, 128)),
    ],
)
def test_both_sides_keep_the_least_size(size, expected):
    data = saved(picture(*size))
    assert decode(data, 32).size == expected and decode(data).size == size
    assert factor(data, 32) == round(size[0] / expected[0])


@pytest.mark.parametrize("name", VARIANTS)
def test_each_kind_of_jpeg_shows_the_same_picture(name):
    reduced, expected = decode(VARIANTS[name], 60), decode(VARIANTS[name]).reduce(4)
    assert (reduced.mode, reduced.size) == ("RGB", expected.size)
    assert np.abs(np.asarray(reduced, dtype=int) - np.asarray(expected)).mean() < 1.5


def test_a_lossless_jpeg_and_other_formats_keep_their_size():
    lossless = imagecodecs.jpeg8_encode(np.asarray(picture()), lossless=True)
    for data in (lossless, saved(picture(), "PNG"), saved(picture(), "TIFF", compression="jpeg")):
        assert factor(data, 8) == 1 and decode(data, 8).tobytes() == decode(data).tobytes()
        assert thumbnails._small_jpeg(data) is None
        decoding.verify(data)


def test_a_file_that_is_cut_anywhere_is_refused():
    for end in (*range(0, 700, 3), len(PLAIN) // 2, len(PLAIN) - 50):
        assert factor(PLAIN[:end], 60) in (1, 4)
        with pytest.raises(ValueError, match=r"(?i)truncated|damaged|not an image|cannot load") as in_full:
            decode(PLAIN[:end])
        with pytest.raises(ValueError, match=re.escape(str(in_full.value))):
            decode(PLAIN[:end], 60)


def test_the_limit_counts_the_pixels_of_the_file(monkeypatch):
    monkeypatch.setattr(decoding, "MAX_PIXELS", 320 * 240 - 1)
    with pytest.raises(ValueError, match="320 x 240 pixels are too many"):
        decode(PLAIN, 8)
