"""Tells whether the value that a file declares as "no data" changes its pixels. The key of its feature says so."""

import io
import re

import numpy as np

from quorate.pixels import bit_depth, dicom
from quorate.pixels.decoding import START, open_image

_PADDING_TAG = re.compile(rb"\x28\0[\x21-\x23]\x01")
"""DICOM's tags for a range of padding, and for the padding of floats."""

_OTHER_SYNTAX = re.compile(rb"1\.2\.840\.10008\.1\.2\.(2|1\.99)")
"""Big-endian and deflated DICOM, whose tags have other bytes."""


def depends_on_no_data(data: bytes) -> bool:
    """Whether a file would have other pixels if that value counted for the brightness.

    Of DICOM only the header is read. Raises only MemoryError.
    """
    if not _may_declare(data):
        return False
    try:
        with open_image(io.BytesIO(data)) as image:
            if isinstance(image, dicom.DicomImage):
                return image.depends_on_other_padding()
            if not bit_depth.is_deep(image) or bit_depth.declared_no_data(image) is None:
                return False
        return not np.array_equal(_pixels(data, heeds_no_data=True), _pixels(data, heeds_no_data=False))
    except MemoryError:
        raise
    except Exception:  # decoders raise all kinds of errors, which are reported when the image is encoded
        return False


def _may_declare(data: bytes) -> bool:
    """A quick test of the bytes, because each look into the cache asks."""
    if dicom.is_dicom(data[:START]):
        return bool(_PADDING_TAG.search(data) or _OTHER_SYNTAX.search(data[: 2 * START]))
    if data.startswith(b"\x89PNG"):
        return data[24:25] == b"\x10" and b"tRNS" in data
    return data.startswith((b"II", b"MM"))


def _pixels(data: bytes, *, heeds_no_data: bool) -> np.ndarray:
    with open_image(io.BytesIO(data)) as image:
        return np.asarray(bit_depth.eight_bits(image, data, open_image, heeds_no_data=heeds_no_data))
