"""A value that a file declares as "no data" does not count for the brightness, and older caches are not trusted."""

import numpy as np
import pytest
from pydicom import uid

from quorate.data.feature_cache.cache import IMAGE, image_key
from quorate.data.feature_cache.sqlite_store import SqliteStore
from quorate.data.image_contents import short_hash
from quorate.data.thumbnails import FILE, Thumbnails
from quorate.pixels.decoding import decode
from tests.support.dicom_files import dataset, written
from tests.support.odd_images import chunk, png, tiff
from tests.support.product import Features, digest
from tests.support.toys import ToyBackbone

NO_DATA = 42113
LOWEST = float(np.finfo(np.float32).min)


def row(data: bytes) -> list[int]:
    return np.asarray(decode(data))[0, :, 0].tolist()


def has_new_key(data: bytes) -> bool:
    return image_key(data) != IMAGE + digest(data)


@pytest.mark.parametrize(
    ("dtype", "values", "declared"),
    [
        ("f4", [-9999, 0.25, 0.75], "-9999"),
        ("f4", [-9999.9, 0.25, 0.75], "-9999.9"),
        ("f4", [1e20, 0.25, 0.75], "1e+20"),
        ("f4", [LOWEST, 0.25, 0.75], "-3.40282e+38"),
        ("f4", [-LOWEST, 0.25, 0.75], "3.4028234663852886e+38"),
        ("i2", [-32768, 1024, 3072], "-32768"),
        ("u2", [65535, 1024, 3072], "65535.0 "),
        ("u4", [2**32 - 1, 1024, 3072], "4294967295"),
        ("u2", [[65535] * 3, [1024] * 3, [3072] * 3], "65535"),
    ],
)
def test_a_pixel_without_data_is_black_and_leaves_the_others_alone(dtype, values, declared):
    data = tiff(np.array([values], dtype), {NO_DATA: declared})
    assert row(data) == [0, 64, 192]  # a quarter and three quarters of 0 to 1, or of 12 bits
    assert has_new_key(data)


@pytest.mark.parametrize("channels", [(), (3,)])
def test_the_transparent_value_of_a_png_does_not_count_either(channels):
    values = np.multiply.outer(np.array([[65535, 1024, 3072]], "u2"), np.ones(channels, "u2"))
    data = png(values, chunk(b"tRNS", values[0, :1].tobytes()))
    assert row(data) == [255, 64, 192]
    assert has_new_key(data)


@pytest.mark.parametrize(
    ("dtype", "values", "declared"),
    [
        ("f4", [0, 0.25, 0.75], "-9999"),
        ("f4", [np.nan, 0.25, 0.75], "nan"),
        ("f4", [-9999] * 3, "-9999"),
        ("u2", [0, 1024, 3072], "0"),
        ("u2", [[0] * 3, [20000] * 3, [50000] * 3], "0"),
        ("u2", [[9] * 3, [20000] * 3, [50000] * 3], "65535"),
        ("u1", [255, 64, 192], "255"),
        ("i2", [-9999, 0, 5], "none"),
        ("i2", [-9999, 0, 5], "1e999"),
        ("i2", [-9999, 0, 5], ""),
    ],
)
def test_other_files_keep_their_pixels_and_their_cached_features(dtype, values, declared):
    data = tiff(pixels := np.array([values], dtype), {NO_DATA: declared})
    assert row(data) == row(tiff(pixels))
    assert not has_new_key(data)
    assert not has_new_key(data[:-9])


@pytest.mark.parametrize("syntax", [uid.ImplicitVRLittleEndian, uid.DeflatedExplicitVRLittleEndian])
def test_a_range_of_dicom_padding_does_not_count(syntax):
    made = dataset(np.array([[-2000, -1990, 1000, 1100, 1500]], np.int16))
    made.file_meta.TransferSyntaxUID = syntax
    made.add_new("PixelPaddingValue", "SS", -2000)
    assert not has_new_key(written(made))
    made.add_new("PixelPaddingRangeLimit", "SS", -1900)
    assert row(written(made)) == [0, 0, 0, 51, 255]
    assert has_new_key(written(made))
    made.update({"WindowCenter": 1200, "WindowWidth": 400})
    assert not has_new_key(written(made))


def test_the_padding_of_dicom_floats_does_not_count():
    made = dataset(np.zeros((1, 4), np.uint16), BitsAllocated=32, FloatPixelPaddingValue=-9999.0)
    del made.PixelData, made.BitsStored, made.HighBit, made.PixelRepresentation
    made.FloatPixelData = np.array([-9999, 10, 11, 15], "<f4").tobytes()
    assert row(written(made)) == [0, 0, 51, 255]
    assert has_new_key(written(made))


def test_of_an_earlier_cache_only_the_wrong_features_and_thumbnails_are_computed_again(tmp_path):
    paths = [tmp_path / "gap.tif", tmp_path / "whole.tif"]
    for path, first in zip(paths, (-9999, 0), strict=True):
        path.write_bytes(tiff(np.array([[first, 0.25, 0.75]], "f4"), {NO_DATA: "-9999"}))
    features = Features(ToyBackbone(ToyBackbone.Params()), tmp_path)
    features.cache.write({IMAGE + digest(path.read_bytes()): bytes(2 * features.backbone.dim) for path in paths})
    encoded = features.images(paths)
    assert (encoded.encodes, encoded.features.any(dim=1).tolist()) == (1, [True, False])
    assert features.images(paths).encodes == 0

    gap, whole = (short_hash(path.read_bytes()) for path in paths)
    SqliteStore(tmp_path / FILE).write({f"outline:{gap}": b"\xff" * 256})
    outlines = Thumbnails(tmp_path).outlines({gap: paths[0], whole: paths[1]})
    assert outlines[gap] == outlines[whole]
