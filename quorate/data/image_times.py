"""When an image was taken, and by which camera: from its name, or else from EXIF.

The time at which a file was last changed is never used, because copying changes it.
"""

import re
from contextlib import suppress
from datetime import datetime
from pathlib import Path
from typing import NamedTuple

from PIL.ExifTags import Base

from quorate.data._opened_once import remembered
from quorate.data.exif_tags import ExifTags
from quorate.data.plain_headers import plain_header
from quorate.data.reading.name_words import words
from quorate.infra.disk.files import open_regular
from quorate.pixels import decoding

_TIME = re.compile(
    r"""(?<!\d) ((?:19|20)\d\d) [-_.:]? (\d\d) [-_.:]? (\d\d) \D{0,4} (\d\d)
    (?: [-_.:h]? (\d\d) [-_.:m]? (\d\d) (?:\d{3}){0,2}    # perhaps with fractions of a second
      | [-.:h] (\d\d)                                     # without a separator, four digits may be a running number
    ) (?!\d)""",
    re.VERBOSE,
)


class Shot(NamedTuple):
    """time: by the camera's clock. camera: the words before the time in the name, or the model and serial number."""

    time: datetime
    camera: str


def shot_of(path: Path) -> Shot | None:
    """The time and the camera of an image; None if it has no time."""
    return _in_text(path.name) or _in_exif(path)


def _in_text(text: str) -> Shot | None:
    for found in _TIME.finditer(text):
        year, month, day, hour, minute, second, *_ = (*map(int, filter(None, found.groups())), 0)
        with suppress(ValueError):  # other digits, such as a date and a running number
            return Shot(datetime(year, month, day, hour, minute, second), words(text[: found.start()]))
    return None


@remembered
def _in_exif(path: Path) -> Shot | None:
    """EXIF's plain DateTime does not count: programs set it when they save a picture."""
    with suppress(OSError, ValueError):
        exif = ExifTags(_exif(path))
        exif.add_details()
        if shot := _in_text(exif.text(Base.DateTimeOriginal) or exif.text(Base.DateTimeDigitized)):
            return Shot(shot.time, words(f"{exif.text(Base.Model)} {exif.text(Base.BodySerialNumber)}"))
    return None


def _exif(path: Path) -> bytes:
    """Raises OSError, ValueError."""
    if (exif := plain_header(path)) is not None:
        return exif
    with open_regular(path) as file, decoding.open_image(file) as image:
        if image.format == "TIFF":  # such a file has the form of EXIF itself
            file.seek(0)
            return file.read(decoding.MAX_FILE_SIZE)
        return found if isinstance(found := image.info.get("exif"), bytes) else b""
