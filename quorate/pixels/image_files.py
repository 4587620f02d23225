"""Reads image files: from a path to bytes, and with `decoding` from bytes to RGB pixels.

Each error is a DataError that names the file.
"""

import os
import re
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from PIL import Image

from quorate.infra.disk.files import open_regular
from quorate.pixels import decoding, dicom
from quorate.pixels.dicom import _Tags
from quorate.schemas.errors import DataError


@dataclass(frozen=True)
class Header:
    """width, height: of the upright image. frames: pages of a TIFF stack, or frames of DICOM. format: e.g. `JPEG`."""

    width: int
    height: int
    frames: int
    format: str


def read(path: Path) -> bytes:
    """The bytes of an image file. Raises DataError; also for a pipe, because reading one could block forever."""
    with _open(path) as file:
        return file.read()


def check_header(path: Path) -> None:
    """Check that a file begins like an image. Raises DataError."""
    with _open(path) as file, _naming(path), decoding.open_image(file):
        pass


def header(path: Path) -> Header:
    """What a file says of its image. No pixels are unpacked. Raises DataError."""
    with _open(path) as file, _naming(path), decoding.open_image(file) as image:
        width, height = decoding.shown_size(image)
        return Header(width, height, decoding.count_frames(image), str(image.format))


def is_image(path: Path) -> bool:
    """Whether a file begins like an image, or like DICOM with pixels, whatever its name. Never raises."""
    return decoding.is_image(path)


def patient_id(path: Path) -> str:
    """DICOM's PatientID, from the header; empty if there is none, or if this is another format. Raises DataError."""
    with _open(path) as file, _naming(path):
        return decoding.patient_id(file)


def _dicom_tags(path: Path) -> _Tags | None:
    """Some tags from the header of a DICOM file; None for another format. Raises DataError."""
    with _open(path) as file, _naming(path):
        return decoding._dicom_tags(file)


def verify(path: Path) -> None:
    """Check that a file is an image from its first pixel to the last. Raises DataError."""
    data = read(path)
    with _naming(path):
        decoding.verify(data)


def decode(path: Path, data: bytes, min_side: int = 0) -> Image.Image:
    """The RGB image in the bytes of a file, 8 bits per channel, as viewers show it. Raises DataError.

    min_side: as for `decoding.decode`.
    """
    with _naming(path):
        return decoding.decode(data, min_side)


@contextmanager
def _naming(path: Path) -> Iterator[None]:
    try:
        yield
    except ValueError as e:
        raise DataError(f"cannot read {path}: {e}") from None


@contextmanager
def _open(path: Path) -> Iterator[BinaryIO]:
    try:
        with open_regular(path) as file:
            size = os.fstat(file.fileno()).st_size
            if size > decoding.MAX_FILE_SIZE:
                raise DataError(f"cannot read {path}: {size} bytes, at most {decoding.MAX_FILE_SIZE} are read")
            yield file
    except OSError as e:
        raise DataError(f"cannot read {path}: {e.strerror or e}") from None


def tag_of(path: Path, keyword: str) -> str:
    """The value of a tag such as `PatientSex`; an age in whole years. Empty if the file is not DICOM, or lacks the tag.

    It is for use on this machine, and needs the extra `dicom`. Raises DataError.
    """
    from pydicom.datadict import tag_for_keyword  # noqa: PLC0415

    if tag_for_keyword(keyword) is None:
        return ""
    with _open(path) as file, _naming(path), decoding.open_image(file) as image:
        if not isinstance(image, dicom.DicomImage):
            return ""
        with dicom._without_tags():
            value = image._reader.dataset.get(keyword)
    text = "" if value is None else str(value).strip()
    if age := re.fullmatch(r"(\d{3})([DWMY])", text if keyword == "PatientAge" else ""):
        return str(int(age[1]) // {"D": 365, "W": 52, "M": 12, "Y": 1}[age[2]])
    return text
