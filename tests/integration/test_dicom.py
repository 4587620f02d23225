"""DICOM is shown as pydicom's own processing shows it, within the limits, and no error quotes a tag."""

import logging
import sys
import traceback
import warnings
import zlib
from contextlib import closing, suppress
from pathlib import Path

import imagecodecs
import numpy as np
import pydicom
import pytest
from pydicom import encaps, pixels, uid

from quorate import DataError
from quorate.pixels import decoding, image_files
from quorate.pixels.decoding import decode
from quorate.pixels.decoding_processes import DecodingProcesses
from quorate.pixels.image_files import Header
from quorate.pixels.image_transform import ImageTransform
from tests.support.dicom_files import SECRET, dataset, dicom, item, written
from tests.support.odd_images import Pixels, picture

SHIPPED = Path(pydicom.__file__).parent / "data" / "test_files"
PATTERNS = ("693_*", "CT_*", "ExplVR_BigEnd", "J2K_*", "JPEG2000", "MR_small*", "SC_*", "examples_*", "image_dfl")
PATTERNS += ("liver_*", "rtdose*")
SAME_PIXELS = {"MR_small_jpeg_ls_lossless": "MR_small", "SC_rgb_jpeg_gdcm": "SC_rgb_rle"}
"""pydicom needs more packages for these, and ships the same pixels in another compression."""

FILES = sorted(p.stem for pattern in PATTERNS for p in SHIPPED.glob(f"{pattern}.dcm") if "jls_lossy" not in p.name)
GREY = picture()[..., 0]
CT = np.array([[0, 864, 1064, 1263, 3000]], np.uint16)
HOUNSFIELD = {"RescaleSlope": 1, "RescaleIntercept": -1024}
"""With these, CT is -1024, -160, 40, 239 and 1976."""

SOFT_TISSUE = {"WindowCenter": 40, "WindowWidth": 400}
"""From -160 to 239; 40 is at (0.5 / 399 + 0.5) * 255 = 127.8."""


def grey(data: bytes) -> list[int]:
    return np.asarray(decode(data))[..., 0].ravel().tolist()


def by_pydicom(path: Path) -> Pixels:
    """The middle frame after pydicom's functions, scaled from the range of their result to 0 to 255."""
    read = pydicom.dcmread(path)
    values = pixels.pixel_array(read, index=int(read.get("NumberOfFrames") or 1) // 2)
    if read.PhotometricInterpretation == "PALETTE COLOR":
        return pixels.apply_color_lut(values, read) / 257
    if read.SamplesPerPixel == 3:
        return values / (2**read.BitsStored - 1) * 255
    values = pixels.apply_voi_lut(pixels.apply_modality_lut(values, read), read).astype(float)
    black, white = values.min(), values.max()
    if "WindowCenter" in read:
        black, white = pixels.apply_windowing(np.array([-1e9, 1e9]), read)
    elif read.BitsStored <= 8:
        black, white = 0, 2**read.BitsStored - 1
    return ((values - black) / (white - black) * 255)[..., None]


def compressed(frame: bytes, syntax: str, values: Pixels = GREY, **tags: object) -> bytes:
    made = dataset(values, **tags)
    made.file_meta.TransferSyntaxUID, made.PixelData = syntax, encaps.encapsulate([frame])
    made["PixelData"].VR, made["PixelData"].is_undefined_length = "OB", True
    return written(made)


@pytest.mark.parametrize("name", FILES)
def test_pixels_agree_with_pydicom_on_its_own_files(name: str) -> None:
    with warnings.catch_warnings(action="ignore"):
        expected = by_pydicom(SHIPPED / f"{SAME_PIXELS.get(name, name)}.dcm")
    assert np.abs(np.asarray(decode((SHIPPED / f"{name}.dcm").read_bytes())) - expected).max() < 1


def test_the_files_of_pydicom_cover_the_common_compressions() -> None:
    found = {pydicom.filereader.read_file_meta_info(SHIPPED / f"{name}.dcm").TransferSyntaxUID for name in FILES}
    assert found >= {uid.JPEGBaseline8Bit, uid.JPEGLosslessSV1, uid.JPEGLSLossless, uid.JPEG2000, uid.RLELossless}


def test_lossless_jpeg_keeps_the_sign() -> None:
    values = np.array([[-1024, -160, 40, 239, 1976]], np.int16)
    frame = imagecodecs.jpeg8_encode(values.view(np.uint16), lossless=True, bitspersample=16)
    assert grey(compressed(frame, uid.JPEGLosslessSV1, values, **SOFT_TISSUE)) == [0, 0, 128, 255, 255]


def test_the_first_window_applies_to_rescaled_values() -> None:
    assert grey(dicom(CT, **HOUNSFIELD, **SOFT_TISSUE)) == [0, 0, 128, 255, 255]
    assert grey(dicom(CT, **HOUNSFIELD, WindowCenter=[40, -600], WindowWidth=[400, 1500])) == [0, 0, 128, 255, 255]


def test_monochrome1_is_inverted_after_the_window() -> None:
    assert grey(dicom(CT, "MONOCHROME1", **HOUNSFIELD, **SOFT_TISSUE)) == [255, 255, 127, 0, 0]


@pytest.mark.parametrize("tags", [{}, {"WindowCenter": 40, "WindowWidth": 0}, {"WindowCenter": "", "WindowWidth": ""}])
def test_without_a_valid_window_the_lowest_value_is_black_and_the_highest_white(tags: dict[str, object]) -> None:
    assert grey(dicom(np.array([[1000, 1100, 1500]], np.uint16), **tags)) == [0, 51, 255]
    assert grey(dicom(np.array([[10, 20, 30]], np.uint8), **tags)) == [10, 20, 30]
    assert grey(dicom(np.array([[7, 7]], np.uint16), **tags)) == [0, 0]


def test_padding_does_not_count_as_the_lowest_value() -> None:
    made = dataset(np.array([[-2000, 1000, 1100, 1500]], np.int16))
    made.add_new("PixelPaddingValue", "SS", -2000)
    assert grey(written(made)) == [0, 0, 51, 255]


def test_luts_come_before_rescale_and_window() -> None:
    def lut(first: int, entries: list[int], bits: int) -> list[pydicom.Dataset]:
        made = item()
        made[0].add_new("LUTDescriptor", "US", [len(entries), first, bits])
        made[0].add_new("LUTData", "OW", np.array(entries, "<u2").tobytes())
        return made

    luts = {"ModalityLUTSequence": lut(1, [12, 11, 10], 16), "VOILUTSequence": lut(10, [0, 819, 4095], 12)}
    made = dataset(np.array([[0, 1, 2, 3, 9]], np.uint16), **luts, **HOUNSFIELD, **SOFT_TISSUE)
    expected = pixels.apply_voi_lut(pixels.apply_modality_lut(made.pixel_array, made), made) / 4095 * 255
    assert grey(written(made)) == expected[0].round().tolist() == [255, 255, 51, 0, 0]


def test_the_middle_frame_counts_with_its_own_window(tmp_path: Path) -> None:
    own = item() + item(FrameVOILUTSequence=item(**SOFT_TISSUE)) + item()
    shared = item(PixelValueTransformationSequence=item(**HOUNSFIELD))
    frames = np.stack([0 * CT, CT, 0 * CT])
    data = dicom(frames, PerFrameFunctionalGroupsSequence=own, SharedFunctionalGroupsSequence=shared)
    assert grey(data) == [0, 0, 128, 255, 255]
    (tmp_path / "x").write_bytes(data)
    assert image_files.header(tmp_path / "x") == Header(5, 1, 3, "DICOM")


@pytest.mark.parametrize("implicit", [False, True])
def test_an_old_file_without_a_preamble_is_read(implicit: bool, tmp_path: Path) -> None:
    made = dataset(GREY)
    del made.file_meta
    made.save_as(tmp_path / "x", implicit_vr=implicit, little_endian=True)
    assert grey((tmp_path / "x").read_bytes()) == GREY.ravel().tolist()


def test_files_without_a_suffix_are_found_if_they_have_pixels(tmp_path: Path) -> None:
    shipped = {"DICOMDIR": "dicomdirtests/DICOMDIR", "IM1": "CT_small.dcm", "SR1": "reportsi.dcm"}
    for name, source in shipped.items():
        (tmp_path / name).write_bytes((SHIPPED / source).read_bytes())
    assert decoding.find_images([tmp_path]) == ([tmp_path / "IM1"], [tmp_path / "DICOMDIR", tmp_path / "SR1"])
    with pytest.raises(DataError, match="a DICOMDIR, which only lists other files"):
        image_files.verify(tmp_path / "DICOMDIR")
    with pytest.raises(DataError, match="a DICOM file without an image, such as a report"):
        image_files.verify(tmp_path / "SR1")


def test_the_patient_is_read_from_the_header(tmp_path: Path) -> None:
    files = {"a": dicom(GREY)[:-100], "b": dicom(GREY, PatientID=""), "c": b"no DICOM"}
    for name, data in files.items():
        (tmp_path / name).write_bytes(data)
    assert [image_files.patient_id(tmp_path / name) for name in files] == [f"{SECRET}-42", "", ""]
    with pytest.raises(DataError, match="No such file"):
        image_files.patient_id(tmp_path / "missing")


def test_without_the_extra_the_error_names_it(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "IM1").write_bytes(dicom(GREY))
    monkeypatch.setitem(sys.modules, "pydicom", None)
    assert image_files.is_image(tmp_path / "IM1") and not image_files.is_image(SHIPPED / "dicomdirtests/DICOMDIR")
    for read in (image_files.verify, image_files.header, image_files.patient_id):
        with pytest.raises(DataError, match="a DICOM file: pip install pydicom imagecodecs"):
            read(tmp_path / "IM1")


def test_every_reader_gives_the_same_pixels(tmp_path: Path) -> None:
    path, transform = tmp_path / "IM1", ImageTransform(16, False, "bicubic", (0.0,) * 3, (1.0,) * 3)
    path.write_bytes((SHIPPED / "MR_small_jpeg_ls_lossless.dcm").read_bytes())
    expected = transform.resized(decode(path.read_bytes()))
    with closing(DecodingProcesses()) as processes:
        assert np.array_equal(processes.read_resized(path, transform)[1], expected)


def test_too_many_pixels_are_refused_by_the_header() -> None:
    with pytest.raises(ValueError, match="60000 x 50000 pixels are too many"):
        decode(dicom(GREY, Rows=50_000, Columns=60_000))


@pytest.mark.parametrize(
    ("codec", "syntax"), [("jpeg8", uid.JPEGBaseline8Bit), ("jpegls", uid.JPEGLSLossless), ("jpeg2k", uid.JPEG2000)]
)
def test_a_frame_that_is_truncated_or_larger_than_the_header_says_is_refused(
    codec: str, syntax: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    frame = getattr(imagecodecs, f"{codec}_encode")(np.ascontiguousarray(GREY))
    assert decode(compressed(frame, syntax)).size == (30, 20)
    with pytest.raises(ValueError, match="damaged, truncated"):
        decode(compressed(frame[:-40], syntax))
    monkeypatch.setattr(imagecodecs, f"{codec}_decode", lambda *_: pytest.fail("it was unpacked"))
    with pytest.raises(ValueError, match="damaged, truncated"):
        decode(compressed(frame, syntax, GREY[:2, :2]))


def test_a_deflated_file_is_unpacked_only_up_to_the_limit() -> None:
    made = dataset(GREY)
    made.file_meta.TransferSyntaxUID = uid.DeflatedExplicitVRLittleEndian
    data, packer = written(made), zlib.compressobj(1, wbits=-zlib.MAX_WBITS)
    megabyte = packer.compress(bytes(2**20)) + packer.flush(zlib.Z_FULL_FLUSH)
    with pytest.raises(ValueError, match=f"more than {decoding.MAX_FILE_SIZE} bytes when it is unpacked"):
        decode(data[: 144 + int.from_bytes(data[140:144], "little")] + 2000 * megabyte)


def test_a_header_of_endless_parts_is_refused() -> None:
    start, pixel_tag, rest = dicom(GREY).partition(b"\xe0\x7f\x10\0")
    items = b"\xfe\xff\0\xe0\0\0\0\0" * 300_000
    sequence = b"\0\x52\x30\x92SQ\0\0" + len(items).to_bytes(4, "little") + items
    for parts in (sequence, b"\x29\0\x10\0LO\0\0" * 300_000):
        with pytest.raises(ValueError, match="has too many parts"):
            decode(start + parts + pixel_tag + rest)


def test_a_video_is_named() -> None:
    with pytest.raises(ValueError, match="a rare compression, or a video"):
        decode(compressed(b"film", uid.MPEG4HP41))


@pytest.mark.parametrize("name", ["MR_small", "MR_small_RLE", "MR_small_jpeg_ls_lossless", "SC_rgb_jpeg_gdcm"])
def test_a_truncated_file_is_refused_and_a_damaged_one_does_no_harm(name: str) -> None:
    data, draw = (SHIPPED / f"{name}.dcm").read_bytes(), np.random.default_rng(0)
    for end in range(140, len(data) - 200, len(data) // 20):
        with pytest.raises(ValueError, match="DICOM"):
            decode(data[:end])
    for _ in range(40):
        damaged = np.frombuffer(data, np.uint8).copy()
        damaged[data.index(b"\xe0\x7f\x10\0") + draw.integers(-150, 150, 3)] = draw.integers(0, 256, 3)
        with suppress(ValueError):
            assert decode(damaged.tobytes()).mode == "RGB"


@pytest.mark.parametrize("value", [b"MONOCHROME2", b"1.2.840.10008.1.2.1", b"123456", b"654321", b"SIGMOID"])
def test_no_error_and_no_log_line_quotes_a_tag(value: bytes, caplog: pytest.LogCaptureFixture) -> None:
    data = dicom(CT, RescaleSlope="123456", WindowCenter="654321", WindowWidth=9, VOILUTFunction="SIGMOID")
    caplog.set_level(logging.DEBUG, "pydicom")
    with pytest.raises(ValueError, match="a DICOM file") as error:
        decode(data.replace(value, SECRET.encode().ljust(len(value), b"x")))
    assert SECRET.lower() not in ("".join(traceback.format_exception(error.value)) + caplog.text).lower()


def test_the_decoded_image_carries_no_tag() -> None:
    assert decode(dicom(GREY)).info == decode(dicom(picture(), "RGB")).info == {}
