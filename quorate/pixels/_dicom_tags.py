"""Reads one tag of a DICOM file, for use on this machine. Needs the extra `dicom`."""

import re
from pathlib import Path

from quorate.pixels import decoding, dicom, image_files


def tag_of(path: Path, keyword: str) -> str:
    """The value of a tag such as `PatientSex`; an age in whole years. Empty if the file is not DICOM, or lacks the tag.

    Raises DataError.
    """
    from pydicom.datadict import tag_for_keyword  # noqa: PLC0415

    if tag_for_keyword(keyword) is None:
        return ""
    with image_files._open(path) as file, image_files._naming(path), decoding.open_image(file) as image:
        if not isinstance(image, dicom.DicomImage):
            return ""
        with dicom._without_tags():
            value = image._reader.dataset.get(keyword)
    text = "" if value is None else str(value).strip()
    if age := re.fullmatch(r"(\d{3})([DWMY])", text if keyword == "PatientAge" else ""):
        return str(int(age[1]) // {"D": 365, "W": 52, "M": 12, "Y": 1}[age[2]])
    return text
