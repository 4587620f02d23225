"""The quick reader of headers accepts ordinary files, and nothing that the full check refuses."""

import io
import os
import struct
import zlib
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
from PIL import ExifTags, Image, PngImagePlugin

from quorate import DataError
from quorate.data.image_times import shot_of
from quorate.data.images import check_files
from quorate.data.plain_headers import BLOCK, plain_header
from quorate.pixels import decoding, image_files
from quorate.plugin import ListedImage


def saved(kind: str, mode: str = "RGB", size: tuple[int, int] = (9, 8), **options: Any) -> bytes:
    file = io.BytesIO()
    Image.new(mode, size).save(file, kind, **options)
    return file.getvalue()


def camera_exif(padding: int = 0) -> bytes:
    exif, tags = Image.Exif(), ExifTags.Base
    exif.update({tags.XResolution: 72.0, tags.ResolutionUnit: 2, tags.Model: "trap" + " " * padding})
    exif[ExifTags.IFD.Exif] = {tags.DateTimeOriginal: "2020:01:01 10:00:00"}
    return exif.tobytes()


def png_with_text() -> bytes:
    notes = PngImagePlugin.PngInfo()
    notes.add_text("Software", "a")
    return saved("PNG", "P", dpi=(72, 72), pnginfo=notes)


def with_checksums(png: bytes) -> bytes:
    """The file with right checksums, so that a change in a chunk is not refused for that alone."""
    data, start = bytearray(png), 8
    with suppress(struct.error):
        while True:
            end = start + 8 + struct.unpack_from(">I", data, start)[0]
            struct.pack_into(">I", data, end, zlib.crc32(data[start + 4 : end]))
            start = end + 4
    return bytes(data)


def damaged(data: bytes) -> Iterator[bytes]:
    """The file cut off or changed at each byte. Of a JPEG, the values in its tables stay."""
    places = [i for i in range(len(data)) if i < 190 or 0xFF in data[i - 12 : i + 1]]
    for i in places:
        yield data[:i]
        for value in {0, 1, 7, 255, data[i] ^ 1, data[i] ^ 16}:
            changed = data[:i] + bytes([value]) + data[i + 1 :]
            yield from {changed, with_checksums(changed)} if data.startswith(b"\x89PNG") else [changed]


def test_ordinary_files_are_not_opened_with_pillow(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    files = [saved("JPEG"), saved("JPEG", "L", progressive=True), saved("PNG", "RGBA"), png_with_text()]
    files.append(saved("JPEG", exif=camera_exif(5 * BLOCK), icc_profile=bytes(3000), comment="a"))
    listed = [ListedImage("", "", tmp_path / f"{i}.jpg") for i in range(len(files))]
    for image, data in zip(listed, files, strict=True):
        image.path.write_bytes(data)
    monkeypatch.setattr(Image, "open", None)
    assert check_files(listed, tmp_path, "fail") == (listed, [])
    assert str(shot_of(listed[-1].path)) == "Shot(time=datetime.datetime(2020, 1, 1, 10, 0), camera='trap')"


@pytest.mark.parametrize("data", [saved("JPEG", exif=camera_exif(), icc_profile=b"a"), png_with_text()], ids=["j", "p"])
def test_no_damaged_file_passes_that_pillow_refuses(data: bytes, tmp_path: Path) -> None:
    path, verdicts = tmp_path / "a", set()
    for changed in damaged(data):
        path.write_bytes(changed)
        verdicts.add(is_plain := plain_header(path) is not None)
        if is_plain:
            image_files.check_header(path)
            shot_of(path)
    assert verdicts == {True, False}


def test_the_limits_of_the_full_check_hold(tmp_path: Path) -> None:
    jpeg = saved("JPEG")
    files = {
        "narrow": saved("PNG", size=(201, 1)),
        "large": jpeg,
        "parts": jpeg[:2] + b"\xff\xfe\0\2" * 5000 + jpeg[2:],
    }
    files["pixels"] = jpeg.replace(struct.pack(">BHH", 8, 8, 9), struct.pack(">BHH", 8, 10_000, 10_000))
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
    os.truncate(tmp_path / "large", decoding.MAX_FILE_SIZE + 1)
    os.mkfifo(tmp_path / "pipe")
    for name in (*files, "pipe", "missing", "."):
        with pytest.raises(DataError, match="cannot read"):
            check_files([ListedImage("", "", tmp_path / name)], tmp_path, "fail")
