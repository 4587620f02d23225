"""What viewers show of a file is what is seen of it: the same picture in many forms has the same pixels."""

import gzip
import io
import shutil
import struct
import subprocess
import sys
import warnings
import zlib
from collections.abc import Callable
from contextvars import Context
from pathlib import Path

import numpy as np
import pillow_heif
import pytest
from PIL import Image

from quorate.pixels import image_files
from quorate.pixels.decoding import decode, open_image
from quorate.use.export import decoding_copy
from tests.support.odd_images import Pixels, chunk, picture, png, saved, tiff

RGB = picture()
GREY = np.repeat(RGB[..., :1], 3, axis=2)
WHITE = np.full_like(RGB, 255)
CLEAR = np.zeros((*RGB.shape[:2], 1), dtype=np.uint8)


def differs(data: bytes, expected: Pixels) -> int:
    """The largest difference between the pixels of a file and what it shows."""
    found = np.asarray(decode(data))
    assert found.shape == expected.shape
    return int(np.abs(found.astype(int) - expected.astype(int)).max())


AS_STORED = {
    2: Image.Transpose.FLIP_LEFT_RIGHT,
    3: Image.Transpose.ROTATE_180,
    4: Image.Transpose.FLIP_TOP_BOTTOM,
    5: Image.Transpose.TRANSPOSE,
    6: Image.Transpose.ROTATE_90,
    7: Image.Transpose.TRANSVERSE,
    8: Image.Transpose.ROTATE_270,
}
"""How a camera lays an upright picture down, by the orientation that it notes: 6 is `turn it clockwise`."""


@pytest.mark.parametrize("orientation", range(1, 9))
@pytest.mark.parametrize("kind", ["JPEG", "PNG", "WEBP", "TIFF", "AVIF"])
def test_a_photo_stands_upright(kind: str, orientation: int) -> None:
    note = Image.Exif()
    note[0x0112] = orientation
    upright = Image.fromarray(RGB)
    stored = upright.transpose(AS_STORED[orientation]) if orientation > 1 else upright
    how = {"lossless": True} if kind == "WEBP" else {} if kind in ("PNG", "TIFF") else {"quality": 100}
    assert differs(saved(stored, kind, exif=note, **how), RGB) <= {"JPEG": 40, "AVIF": 40}.get(kind, 0)


@pytest.mark.parametrize("exif", [b"", b"II*\0", b"MM\0*\0\0\0\x08\xff\xff", b"II*\0\xff\xff\xff\xff", b"\0" * 99])
def test_a_damaged_note_of_the_camera_changes_nothing(exif: bytes) -> None:
    assert differs(saved(Image.fromarray(RGB), "PNG", exif=b"Exif\0\0" + exif), RGB) == 0


@pytest.mark.parametrize("bits", [8, 10, 12, 14, 16])
def test_sixteen_bits_that_hold_fewer_are_as_bright_as_eight(bits: int) -> None:
    deep, full = RGB.astype(np.uint16) << (bits - 8), np.full(CLEAR.shape, 2**bits - 1, dtype=np.uint16)
    assert differs(png(deep), RGB) == differs(png(np.dstack([deep, full])), RGB) == 0
    assert differs(png(deep[..., 0]), GREY) == differs(png(np.dstack([deep[..., :1], full])), GREY) == 0
    for order in "<>":
        assert differs(tiff(deep[..., 0], order=order), GREY) == 0
        assert differs(tiff(deep, order=order), RGB) == differs(tiff(deep, order=order, planar=True), RGB) == 0
    assert differs(saved(Image.fromarray(deep[..., 0]), "TIFF", compression="tiff_lzw"), GREY) == 0


def test_a_dark_picture_stays_dark_where_the_file_says_how_many_bits_it_has() -> None:
    dark = GREY[..., 0] // 8
    twelve = dark.astype(np.uint16) << 4
    assert differs(png(twelve, chunk(b"sBIT", b"\x0c")), np.repeat(dark[..., None], 3, axis=2)) == 0
    assert differs(tiff(twelve, {0x0119: 4095}), np.repeat(dark[..., None], 3, axis=2)) == 0


@pytest.mark.parametrize(
    "make",
    [
        lambda grey: grey.astype(np.float32) / 256,
        lambda grey: grey.astype(np.float32),
        lambda grey: grey.astype(np.int32) * 16,
        lambda grey: grey.astype(np.int16) * 64,
    ],
    ids=["0 to 1", "0 to 255", "12 of 32 bits", "14 bits, signed"],
)
def test_measurements_are_as_bright_as_the_same_picture(make: Callable[[Pixels], Pixels]) -> None:
    for order in "<>":
        assert differs(tiff(make(GREY[..., 0]), order=order), GREY) <= 1


def test_of_negative_measurements_the_lowest_is_black_and_the_highest_white() -> None:
    # -1024 and 3071 are air and bone of a CT; 1023.5 lies in the middle, where 0 to 255 has 127.5.
    found = decode(tiff(np.array([[-1024, 1023, 3071]], dtype=np.int16)))
    assert [found.getpixel((x, 0)) for x in range(3)] == [(0, 0, 0), (127, 127, 127), (255, 255, 255)]


def test_a_measurement_that_is_no_number_is_black() -> None:
    found = decode(tiff(np.array([[np.nan, 0.5, 1]], dtype=np.float32)))
    assert [found.getpixel((x, 0)) for x in range(3)] == [(0, 0, 0), (128, 128, 128), (255, 255, 255)]


def test_a_negative_becomes_a_positive() -> None:
    for dtype in (np.uint8, np.uint16):
        negative = np.iinfo(dtype).max - GREY[..., 0].astype(dtype) * (np.iinfo(dtype).max // 255)
        assert differs(tiff(negative, {0x0106: 0}), GREY) <= 1


@pytest.mark.parametrize("kind", ["PNG", "WEBP", "TIFF", "AVIF"])
def test_what_is_transparent_shows_white_whatever_colour_lies_below(kind: str) -> None:
    assert differs(saved(Image.fromarray(np.dstack([RGB, CLEAR])), kind), WHITE) == 0


def test_half_transparent_colours_are_mixed_with_white() -> None:
    image = Image.new("RGBA", (1, 1), (0, 100, 255, 51))  # a fifth of the colour, four fifths of 255
    assert decode(saved(image)).getpixel((0, 0)) == (204, 224, 255)
    assert decode(saved(image.convert("LA"))).getpixel((0, 0)) == (222, 222, 222)  # grey 88: 17.6 + 204


def test_a_colour_that_stands_for_transparent_shows_white() -> None:
    first = RGB[0, 0]
    without = np.where((first == RGB).all(axis=2, keepdims=True), 255, RGB)
    assert differs(saved(Image.fromarray(RGB), transparency=tuple(first.tolist())), without) == 0
    for bits in (12, 16):
        deep = RGB.astype(np.uint16) << (bits - 8)
        assert differs(png(deep, chunk(b"tRNS", deep[0, 0].astype(">u2").tobytes())), without) == 0
        grey = np.where(first[0] == GREY, 255, GREY)
        assert differs(png(deep[..., 0], chunk(b"tRNS", deep[0, 0, :1].astype(">u2").tobytes())), grey) == 0
    palette = Image.fromarray(RGB).quantize(8)
    expected = np.where(np.asarray(palette)[..., None] == 3, 255, np.asarray(palette.convert("RGB")))
    for kind in ("PNG", "GIF"):
        assert differs(saved(palette, kind, transparency=3), expected) == 0


def test_pillow_gets_a_file_that_says_it_has_no_descriptor(tmp_path: Path) -> None:
    """From 13.1 on it asks for one, and accepts no other refusal."""
    (path := tmp_path / "image.png").write_bytes(saved(Image.fromarray(RGB), "PNG"))
    with path.open("rb") as file, open_image(file) as image, pytest.raises(io.UnsupportedOperation):
        image.fp.fileno()


def test_a_level_of_grey_that_stands_for_transparent_shows_white_with_few_bits() -> None:
    header = chunk(b"IHDR", struct.pack(">IIBBBBB", 4, 1, 2, 0, 0, 0, 0))  # four pixels, two bits each
    data = chunk(b"IDAT", zlib.compress(b"\0" + bytes([0b00011011]))) + chunk(b"IEND", b"")
    levels = decode(b"\x89PNG\r\n\x1a\n" + header + chunk(b"tRNS", b"\0\1") + data)
    assert [levels.getpixel((x, 0)) for x in range(4)] == [(0, 0, 0), (255, 255, 255), (170, 170, 170), (255, 255, 255)]


def test_of_several_pages_the_first_counts() -> None:
    first, second = Image.fromarray(RGB), Image.fromarray(WHITE)
    for kind in ("TIFF", "PNG"):
        assert differs(saved(first, kind, save_all=True, append_images=[second]), RGB) == 0


def test_inks_become_light_in_a_tiff_too() -> None:
    assert differs(saved(Image.fromarray(RGB).convert("CMYK"), "TIFF"), RGB) <= 1


def test_a_small_image_of_one_huge_tile_is_refused_before_it_is_unpacked() -> None:
    large = tiff(GREY[..., 0], {0x0142: 32_768, 0x0143: 32_768})
    with pytest.raises(ValueError, match="a tile of 32768 x 32768 pixels is too large"):
        decode(large)


@pytest.mark.parametrize(
    ("begins", "says"),
    [
        (b"hello, world", r"not an image \(png, jpeg, .*tiff"),
        (b"II*\0" + bytes(99), r"damaged, or a rare kind of TIFF \(save it as PNG\)"),
        (b"\0\0\0\x18ftypheic\0\0\0\0mif1heic", r"a HEIC photo: pip install pillow-heif, or save it as JPEG"),
        (b"\0\0\0\x18ftypmif1\0\0\0\0mif1heic", r"a HEIC photo: pip install pillow-heif, or save it as JPEG"),
    ],
)
def test_what_cannot_be_read_is_said_with_the_way_out(
    begins: bytes, says: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setitem(sys.modules, "pillow_heif", None)  # as where it is not installed
    monkeypatch.delitem(Image.OPEN, "HEIF", raising=False)
    with pytest.raises(ValueError, match=f"^{says}"):
        decode(begins)


def heic(stored: Image.Image, **how: object) -> bytes:
    file = io.BytesIO()
    pillow_heif.from_bytes("RGB", stored.size, stored.tobytes()).save(file, quality=-1, chroma=444, **how)
    return file.getvalue()


def test_a_heic_photo_without_exif_is_read() -> None:
    assert differs(heic(Image.fromarray(RGB)), RGB) <= 3
    with pytest.raises(ValueError, match=r"HEIC|end of file"):
        decode(heic(Image.fromarray(RGB))[:-200])


@pytest.mark.parametrize("orientation", range(1, 9))
def test_a_heic_photo_is_turned_once(orientation: int) -> None:
    # The file has the orientation twice, as from a phone: in EXIF, and in HEIF's own boxes, which libheif applies.
    note, upright = Image.Exif(), Image.fromarray(RGB)
    note[0x0112] = orientation
    data = heic(upright.transpose(AS_STORED[orientation]) if orientation > 1 else upright, exif=note.tobytes())
    assert orientation == 1 or b"irot" in data or b"imir" in data
    assert differs(data, RGB) <= 3


@pytest.mark.parametrize("kind", ["JPEG", "PNG", "WEBP", "TIFF", "AVIF"])
def test_the_header_has_the_size_of_the_upright_image(kind: str, tmp_path: Path) -> None:
    note = Image.Exif()
    note[0x0112] = 6
    (tmp_path / "x").write_bytes(saved(Image.fromarray(RGB), kind, exif=note))
    assert image_files.header(tmp_path / "x") == image_files.Header(20, 30, 1, kind)


def test_the_header_counts_the_pages_of_a_stack(tmp_path: Path) -> None:
    pages = [Image.new("L", (9, 9))] * 2
    (tmp_path / "x").write_bytes(saved(Image.fromarray(RGB), "TIFF", save_all=True, append_images=pages))
    assert image_files.header(tmp_path / "x") == image_files.Header(30, 20, 3, "TIFF")


def test_only_what_begins_like_an_image_is_one(tmp_path: Path) -> None:
    files = {"png": saved(Image.fromarray(RGB)), "table": b"BMI,age\n20,30\n" * 9, "note": b"P1 is ill", "empty": b""}
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
    assert [name for name in (*files, "missing", ".", "\0") if image_files.is_image(tmp_path / name)] == ["png"]


def test_ppm_and_pgm_are_read_unless_that_would_take_long() -> None:
    assert differs(saved(Image.fromarray(RGB), "PPM"), RGB) == 0
    assert differs(saved(Image.fromarray(GREY[..., 0]), "PPM"), GREY) == 0
    assert differs(b"P5 30 20 65535\n" + (GREY[..., 0].astype(np.uint16) * 16).astype(">u2").tobytes(), GREY) == 0
    refused = {b"P2 1 1 255 7": "is text", b"P6 99999 99999 255 ": "pixels", b"P6 9 9 255 abc": "truncated"}
    for data, says in refused.items():
        with pytest.raises(ValueError, match=says):
            decode(data)


@pytest.mark.parametrize("planar", [False, True])
def test_a_tiff_with_many_bands_is_named_without_a_log_line(planar: bool, caplog: pytest.LogCaptureFixture) -> None:
    data = tiff(np.zeros((20, 30, 13), np.uint16), {0x0106: 1}, planar=planar)
    with pytest.raises(ValueError, match=r"^a TIFF with 13 bands: save one band, or three"):
        decode(data)
    assert not caplog.records


def test_other_formats_are_named_with_the_way_out(tmp_path: Path) -> None:
    folder, nifti = tmp_path / "arrays", bytes(344) + b"n+1\0" + bytes(999)
    (folder / "inner").mkdir(parents=True)
    np.save(folder / "x.npy", RGB)
    np.savez(folder / "x.npz", images=RGB)
    packed = {k: shutil.make_archive(str(tmp_path / k), k, folder, "inner") for k in ("zip", "tar", "gztar", "xztar")}
    files = {kind: Path(path).read_bytes() for kind, path in packed.items()}
    reasons = {
        b"version https://git-lfs.github.com/spec/v1\n": "a Git LFS pointer.*git lfs pull",
        (folder / "x.npy").read_bytes(): r"a NumPy array \(npy\): save",
        (folder / "x.npz").read_bytes(): r"NumPy arrays \(npz\): save",
        nifti: "a NIfTI volume: save",
        gzip.compress(nifti): "a NIfTI volume: save",
        files["zip"]: "a zip archive: unpack it",
        files["tar"]: "a tar archive: unpack it",
        files["gztar"]: "a tar archive: unpack it",
        files["xztar"]: "a compressed archive.*unpack it",
        b"\x1f\x8b damaged": "a compressed archive.*unpack it",
    }
    for data, says in reasons.items():
        with pytest.raises(ValueError, match=f"^{says}"):
            decode(data)


def test_it_needs_pillow_and_numpy_alone(tmp_path: Path) -> None:
    decoding_copy.write(tmp_path)
    (tmp_path / "x.png").write_bytes(saved(Image.fromarray(RGB)))
    program = "import sys; sys.path.append('.'); import decoding as d; print(d.decode(open('x.png', 'rb').read()).size)"
    program += "; print([m for m in ('torch', 'quorate.workers', 'pydicom', 'pillow_heif') if m in sys.modules])"
    done = subprocess.run(
        [sys.executable, "-I", "-c", program], cwd=tmp_path, capture_output=True, text=True, check=True
    )
    assert done.stdout.split("\n")[:2] == ["(30, 20)", "[]"]


def test_images_that_are_open_at_once_leave_the_filters_of_warnings_as_they_were() -> None:
    Image.new("RGB", (8, 8)).save(file := io.BytesIO(), "PNG")
    first, second = (open_image(io.BytesIO(file.getvalue())) for _ in range(2))
    threads, before = (Context(), Context()), list(warnings.filters)
    threads[0].run(first.__enter__)
    threads[1].run(second.__enter__)
    threads[0].run(first.__exit__, None, None, None)
    warnings.warn("the second image is still being read, so this is no error", stacklevel=1)
    threads[1].run(second.__exit__, None, None, None)
    assert warnings.filters == before
