"""The extra `fast` gives Pillow's pixels and errors, and is used only if it does."""

import io
import sys
from pathlib import Path

import numpy as np
import pytest
import simplejpeg
from PIL import Image

from quorate.schemas.errors import DataError
from quorate.workers.pixels import fast_decoding
from quorate.workers.pixels.decoding import ORIENTATION
from quorate.workers.pixels.decoding_processes import (
    Decoder,
    DecodingProcesses,
    fastest_decoder,
    read_resized,
    with_pillow,
)
from quorate.workers.pixels.image_transform import ImageTransform
from tests.support.noise_images import EDGES, noise

TRANSFORM = ImageTransform(24, False, "bicubic", (), ())


def saved(image: Image.Image, kind: str = "JPEG", **options: object) -> bytes:
    file = io.BytesIO()
    image.save(file, kind, **options)
    return file.getvalue()


def outcome(decoder: Decoder, file: bytes) -> bytes | str:
    try:
        return decoder(Path("photo.jpg"), file, TRANSFORM).tobytes()
    except DataError as e:
        return e.message


def turned() -> Image.Exif:
    exif = Image.Exif()
    exif[ORIENTATION] = 6
    return exif


@pytest.mark.parametrize("subsampling", ["4:4:4", "4:2:2", "4:2:0"])
@pytest.mark.parametrize("options", [{"quality": 20}, {"quality": 100}, {"restart_marker_rows": 1}], ids=str)
def test_ordinary_photos_take_the_fast_way_to_pillows_pixels(subsampling: str, options: dict[str, int]) -> None:
    for size in EDGES:
        file = saved(noise(*size), subsampling=subsampling, **options)
        assert fast_decoding.decode_jpeg(file) is not None
        assert outcome(fast_decoding.resized, file) == outcome(with_pillow, file), size


@pytest.mark.parametrize(
    ("mode", "options"),
    [("L", {}), ("CMYK", {}), ("RGB", {"progressive": True}), ("RGB", {"exif": turned()}), ("RGBA", {"kind": "PNG"})],
)
def test_pillow_decodes_all_other_files(mode: str, options: dict) -> None:
    file = saved(noise(60, 40).convert(mode), **options)
    assert fast_decoding.decode_jpeg(file) is None
    assert outcome(fast_decoding.resized, file) == with_pillow(Path(), file, TRANSFORM).tobytes()


def test_a_damaged_or_refused_file_has_the_same_outcome() -> None:
    whole = saved(noise(40, 24))
    files = [whole + b"a video", saved(noise(1000, 2)), *(whole[:end] for end in range(0, len(whole), 7))]
    files += [whole[:at] + bytes([new]) + whole[at + 1 :] for at in range(len(whole)) for new in (0, 1, 255)]
    expected = [outcome(with_pillow, file) for file in files]
    assert [i for i, file in enumerate(files) if outcome(fast_decoding.resized, file) != expected[i]] == []
    assert set(map(type, expected)) == {bytes, str}


def test_a_pillow_that_resizes_differently_keeps_the_work(monkeypatch: pytest.MonkeyPatch) -> None:
    assert fastest_decoder.__wrapped__() is fast_decoding.resized
    resize = Image.Image.resize
    monkeypatch.setattr(Image.Image, "resize", lambda image, size, _: resize(image, size, Image.Resampling.LANCZOS))
    assert fastest_decoder.__wrapped__() is with_pillow


def test_a_simplejpeg_that_decodes_differently_is_not_used(monkeypatch: pytest.MonkeyPatch) -> None:
    decode = simplejpeg.decode_jpeg
    monkeypatch.setattr(simplejpeg, "decode_jpeg", lambda *arguments, **_: decode(*arguments, fastdct=True))
    assert fastest_decoder.__wrapped__() is with_pillow


@pytest.mark.parametrize("package", ["numba", "simplejpeg"])
def test_without_the_extra_pillow_decodes(monkeypatch: pytest.MonkeyPatch, package: str) -> None:
    monkeypatch.setitem(sys.modules, package, None)
    for module in ("resampling", "fast_decoding"):
        monkeypatch.delitem(sys.modules, f"quorate.workers.pixels.{module}")
        monkeypatch.delattr(f"quorate.workers.pixels.{module}")
    assert fastest_decoder.__wrapped__() is with_pillow


@pytest.mark.skipif(not Path("/proc/self").exists(), reason="looks for the process in /proc")
@pytest.mark.parametrize(("after_s", "compiled"), [(0, True), (1000, False)])
def test_a_process_loads_the_compiler_only_after_some_work(tmp_path: Path, after_s: float, compiled: bool) -> None:
    path, transform = tmp_path / "photo.jpg", ImageTransform(24, False, "bicubic", (), ())
    noise(60, 40).save(path)
    with DecodingProcesses(after_s) as processes:
        assert np.array_equal(processes.read_resized(path, transform)[1], read_resized(path, transform)[1])
        assert (b"llvmlite" in Path(f"/proc/{processes._own.process.pid}/maps").read_bytes()) == compiled
