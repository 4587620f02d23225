"""Decodes a JPEG at a half, a quarter or an eighth of its size, which saves most of the work.

Lossless JPEG, and JPEG inside DICOM or TIFF, are decoded in full. So are all images of a backbone with unusual
preprocessing, such as an input that is not square. If `reduced_decoding` is switched, only the files that it reduces
are encoded again.
"""

import re
import struct

from PIL import Image

FACTORS = (8, 4, 2)

SCALABLE = {0xC0, 0xC1, 0xC2, 0xC9, 0xCA}
"""Markers of baseline, extended and progressive frames. Pillow would also scale a lossless one, but libjpeg does not,
and would write beyond Pillow's buffer."""

BEFORE_FRAME = {0xC4, 0xCC, 0xDB, 0xDD, 0xFE, *range(0xE0, 0xF0)}
"""Markers of tables, comments and metadata."""

MARKER = re.compile(rb"\xff[^\x00\xff]")
"""Decoders skip other bytes between two segments."""

MAX_SEGMENTS = 4096


def factor(data: bytes, min_side: int) -> int:
    """The largest of FACTORS that leaves both sides of a JPEG file at least `min_side` pixels.

    1 if there is none, for any other file, and if `min_side` is 0.
    """
    side = min(_scalable_size(data)) if min_side else 0
    return next((n for n in FACTORS if 0 < n * min_side <= side), 1)


def reduce(image: Image.Image, data: bytes, min_side: int) -> None:
    """Let an open image be decoded smaller by its `factor`. data: its file."""
    if (n := factor(data, min_side)) > 1:
        image.draft(None, (image.width // n, image.height // n))


def _scalable_size(data: bytes) -> tuple[int, int]:
    """The height and width of a JPEG that can be scaled; zeros for any other file."""
    at = 2
    for _ in range(MAX_SEGMENTS if data.startswith(b"\xff\xd8") else 0):
        found = MARKER.search(data, at)
        if not found or found.start() + 9 > len(data):
            break
        marker, length, height, width = struct.unpack_from(">xBHxHH", data, found.start())
        if marker in SCALABLE:
            return height, width
        if marker not in BEFORE_FRAME:
            break
        at = found.end() + length
    return 0, 0
