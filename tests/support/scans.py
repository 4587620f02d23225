"""Draws DICOM files in any layout."""

import zlib
from collections.abc import Iterable
from pathlib import Path

import numpy as np
from pydicom import uid

from tests.support.dicom_files import dicom
from tests.support.layouts import expand

CT = {
    "SOPClassUID": uid.CTImageStorage,
    "PatientID": "{c}{p}",
    "StudyInstanceUID": "{c}{p}",
    "SeriesInstanceUID": "{c}{p}",
}


def scans(template: str, **fields: Iterable[object]) -> None:
    """Write a slice to each path. Names with a capital are tags, which may have the fields of the path."""
    tags = CT | {name: fields.pop(name) for name in list(fields) if name[0].isupper()}
    if "{p" not in template:
        fields["p"] = [1]
    for line in expand("|".join([template, *map(str, tags.values())]), **fields):
        path, *values = line.split("|")
        own = dict(zip(tags, values, strict=True))
        own |= {name: f"2.25.{zlib.crc32(own[name].encode())}" for name in own if "InstanceUID" in name and own[name]}
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        pixels = np.random.default_rng(zlib.crc32(path.encode())).integers(0, 256, (8, 8), np.uint8)
        Path(path).write_bytes(dicom(pixels, **own))
