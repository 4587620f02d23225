"""Names the forms of data that Quorate does not read, each with the way out."""

import os
import re
from collections.abc import Iterable
from pathlib import Path

from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import DataError

TABLE_HINT = "export the labels as a table with the columns path and label"
JSON_HINT = advise("{}; for plain records, `{}` lists their fields", TABLE_HINT, Command("init", "FOLDER"))

FORMATS = (
    (r"zip|tar|tgz|tar\.(gz|bz2|xz|zst)|7z|rar", "is an archive", "unpack it"),
    (r"np[yz]", "holds NumPy arrays", "save each image as a PNG file"),
    (r"h5|hdf5|tfrecords?|lmdb|mdb", "holds many images in one file", "save each image as a PNG file"),
    (r"nii(\.gz)?|nrrd|mh[ad]", "is a volume", "save the slices as PNG or DICOM files"),
    (r"svs|ndpi|mrxs|czi", "is a whole slide", "cut it into tiles, and save them as PNG or JPEG files"),
    (r"mp4|avi|mov|mkv", "is a video", "save its frames as images, in a folder for each video"),
    (r"xml", "may hold annotations (CVAT, Pascal VOC), which are not read", TABLE_HINT),
    (r"jsonl?", "may hold annotations (COCO, Label Studio), which are not read", JSON_HINT),
)
"""The extensions of a format as a regular expression, what such a file is, and what to do."""

_REMOTE = re.compile(r"(?:^|/)(s3[an]?|gs|gcs|az|abfss?|wasbs?|hdfs|https?|s?ftp|smb):/+(.*)", re.IGNORECASE)
"""A URL, also after it was taken for a relative path."""


def other_source(files: Iterable[Path]) -> DataError | None:
    """An error that names one of these files with its format, if any has a known one."""
    files = list(files)
    for extensions, what, hint in FORMATS:
        name = re.compile(rf".*\.({extensions})", re.IGNORECASE)
        if file := next((file for file in files if name.fullmatch(file.name)), None):
            return DataError(f"{file} {what}", hint=hint)
    return None


def refuse_other_source(source: Path) -> None:
    """Raises DataError if what should be a folder or a table is a URL, or a file in another format."""
    if not os.path.lexists(source):
        refuse_url(source.as_posix())
    elif os.path.isfile(source) and (error := other_source([source])):
        raise error


def refuse_url(text: str, at: str = "") -> None:
    """Raises DataError for a URL. at: the beginning of the message."""
    if url := _REMOTE.search(text):
        address = re.sub(r"^[^/]*@|\?.*", "", url[2])  # without passwords and signatures
        hint = "copy or mount the images, and name that folder as `root`"
        raise DataError(f"{at}{url[1]}://{address} is a URL, but images must be on a disk", hint=hint)
