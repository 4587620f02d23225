"""A lack of memory is never blamed on an image."""

import io
import subprocess
import sys

import numpy as np
import pytest
from PIL import Image

from quorate.api.dataset_classes import ClassNames
from quorate.api.dataset_copy import copy_datasets
from quorate.pixels import decoding, decoding_processes, image_files
from quorate.pixels.image_transform import ImageTransform
from quorate.pixels.no_data import depends_on_no_data
from tests.support.capabilities import needs_proc
from tests.support.dicom_files import dicom

SHORT_OF_MEMORY = """
import pathlib, resource, sys
from PIL import Image
from quorate.pixels.decoding import decode

Image.init()
data = pathlib.Path(sys.argv[1]).read_bytes()
used = int(pathlib.Path("/proc/self/statm").read_text().split()[0]) * resource.getpagesize()
for megabytes in range(4, 200, 4):
    resource.setrlimit(resource.RLIMIT_AS, (used + megabytes * 2**20, resource.getrlimit(resource.RLIMIT_AS)[1]))
    try:
        decode(data)
        break
    except MemoryError:
        print("short")
else:
    sys.exit("never decoded")
"""


def exhaust(*_, **__):
    return bytearray(2**62)


@needs_proc
@pytest.mark.parametrize(
    ("name", "options"),
    [
        ("a.png", {}),
        ("a.jpg", {"progressive": True}),
        ("a.webp", {"method": 0}),
        ("a.tif", {"compression": "tiff_lzw", "strip_size": 2**30}),
    ],
)
def test_a_good_image_is_decoded_or_lacks_memory_whatever_its_decoder_reports(tmp_path, name, options):
    Image.new("RGB", (2000, 2000)).save(tmp_path / name, **options)
    command = [sys.executable, "-c", SHORT_OF_MEMORY, tmp_path / name]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0 and "short" in done.stdout, done.stderr


@pytest.mark.parametrize(("mode", "options"), [("RGB", {}), ("RGB", {"lossless": True}), ("RGBA", {})])
def test_the_size_of_each_kind_of_webp_is_known_before_it_is_opened(mode, options):
    Image.new(mode, (300, 200)).save(file := io.BytesIO(), "WEBP", **options)
    assert decoding._webp_pixels(file.getvalue()) == pytest.approx(300 * 200, rel=0.01)


def test_dicom_is_not_called_damaged(monkeypatch):
    data = dicom(np.zeros((8, 8), np.uint16))
    monkeypatch.setattr(np, "frombuffer", exhaust)
    with pytest.raises(MemoryError):
        decoding.decode(data)


@pytest.mark.parametrize("read", [image_files.verify, lambda file: depends_on_no_data(file.read_bytes())])
def test_a_check_of_an_image_gives_no_verdict(tmp_path, monkeypatch, read):
    Image.new("I;16", (8, 8)).save(file := tmp_path / "a.png", transparency=0)
    monkeypatch.setattr(Image.core, "new", exhaust)
    with pytest.raises(MemoryError):
        read(file)


def test_a_decoding_process_leaves_the_image_to_its_parent(tmp_path, monkeypatch):
    Image.new("RGB", (8, 8)).save(file := tmp_path / "a.png")
    monkeypatch.setattr(Image.core, "new", exhaust)
    assert decoding_processes._answer((file, ImageTransform(8, False, "bicubic", (0.5,) * 3, (0.5,) * 3))) is None


def test_the_item_of_a_dataset_is_not_called_broken(tmp_path, monkeypatch):
    owners = {"north": [(Image.new("RGB", (8, 8)), "boat")]}
    monkeypatch.setattr(Image.Image, "save", exhaust)
    with pytest.raises(MemoryError):
        copy_datasets(owners, ClassNames(), tmp_path)
