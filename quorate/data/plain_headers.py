"""Reads the header of an ordinary JPEG or PNG file, several times as fast as Pillow.

It accepts only what `image_files.check_header` accepts too. Anything unusual is left to that, which also names faults.
"""

import os
import stat
import struct
import zlib

from quorate.data import exif_tags
from quorate.infra.disk.files import NO_WAIT
from quorate.pixels import decoding, dicom

BLOCK = 4096
"""Bytes that are read at once."""

MOST_PARTS = 64
"""Segments or chunks before the pixels."""

_JPEG, _PNG = b"\xff\xd8", b"\x89PNG\r\n\x1a\n"
_FRAMES, _SCAN, _QUANTISATION = (0xFFC0, 0xFFC2), 0xFFDA, 0xFFDB
_UNREAD = (0xFFC4, 0xFFDD, 0xFFFE)
"""Huffman tables, the restart interval and comments."""
_APP0, _APP1, _APP2, _APP13, _APP15 = 0xFFE0, 0xFFE1, 0xFFE2, 0xFFED, 0xFFEF
_RESOLUTION, _FRACTION = 0x011A, 5
_SEGMENT, _CHUNK = struct.Struct(">HH"), struct.Struct(">I4s")
_PNG_MODES = {(1, 0), (8, 0), (16, 0), (8, 2), (16, 2), (1, 3), (2, 3), (4, 3), (8, 3), (8, 4), (8, 6)}
"""Bits and colour types."""
_PNG_CHUNKS = {b"pHYs": 9, b"gAMA": 4, b"sRGB": 1, b"cHRM": 32, b"tIME": 7}
_PNG_CHUNKS |= dict.fromkeys((b"PLTE", b"bKGD", b"sBIT", b"tEXt"), 0)
"""Harmless chunks, and their sizes if these are fixed."""


def plain_header(path: str | os.PathLike[str]) -> bytes | None:
    """The EXIF of an ordinary JPEG or PNG file, which may be empty. None for any other file, image or not."""
    try:
        file = os.open(path, os.O_RDONLY | NO_WAIT)
        try:
            return _header(file)
        finally:
            os.close(file)
    except OSError, ValueError, struct.error:
        return None


def _header(file: int) -> bytes | None:
    status = os.fstat(file)
    if not stat.S_ISREG(status.st_mode) or status.st_size > decoding.MAX_FILE_SIZE:
        return None
    data = os.read(file, BLOCK)
    if dicom.is_dicom(data[: decoding.START]):
        return None
    return _jpeg(file, data) if data.startswith(_JPEG) else _png(data) if data.startswith(_PNG) else None


def _jpeg(file: int, data: bytes) -> bytes | None:
    end, exif, has_frame = len(_JPEG), b"", False
    for _ in range(MOST_PARTS):
        marker, length = _SEGMENT.unpack_from(data, end)
        start, end = end + 4, end + 2 + length
        if end + 4 > len(data):
            data += os.read(file, end - len(data) + BLOCK)
        if not start <= end <= len(data):
            return None
        if marker in _UNREAD:
            continue
        if marker == _SCAN:
            return exif if has_frame else None
        if marker in _FRAMES:
            bits, height, width, layers = struct.unpack_from(">BHHB", data, start)
            if not (has_frame := bits == 8 and layers in (1, 3) and length == 8 + 3 * layers and _fits(width, height)):
                return None
        elif marker == _APP1 and data.startswith(exif_tags.PREFIX, start):
            if exif or not _has_plain_resolution(exif := data[start:end]):
                return None
        elif not _is_harmless(marker, data[start:end]):
            return None
    return None


def _is_harmless(marker: int, content: bytes) -> bool:
    """Whether Pillow reads a segment without an error. Photoshop's notes and the index of an MPO file may have one."""
    if marker == _QUANTISATION:
        return not len(content) % 65 and max(content[::65]) < 16
    if marker == _APP2:
        return content.startswith(b"ICC_PROFILE\0") and len(content) >= 14
    return _APP0 <= marker <= _APP15 and marker != _APP13 and len(content) >= 12


def _has_plain_resolution(exif: bytes) -> bool:
    """Pillow reads this tag when it opens a file, and fails on other types or damaged tags. Raises ValueError."""
    found = exif_tags.ExifTags(exif)
    tag = found.tags.get(_RESOLUTION)
    return tag is None or ((tag.kind, tag.values) == (_FRACTION, 1) and found.is_whole())


def _png(data: bytes) -> bytes | None:
    end = len(_PNG)
    for position in range(MOST_PARTS):
        length, kind = _CHUNK.unpack_from(data, end)
        if position and kind == b"IDAT":
            return b""
        start, end = end + 8, end + 12 + length
        if zlib.crc32(data[start - 4 : end - 4]).to_bytes(4) != data[end - 4 : end]:
            return None
        if not position:
            width, height, bits, colours, methods = struct.unpack(">IIBBHx", data[start : end - 4])
            if kind != b"IHDR" or methods or (bits, colours) not in _PNG_MODES or not _fits(width, height):
                return None
        elif _PNG_CHUNKS.get(kind) not in (0, length):
            return None
    return None


def _fits(width: int, height: int) -> bool:
    most = decoding.MAX_ASPECT_RATIO
    return 0 < width * height <= decoding.MAX_PIXELS and width <= most * height and height <= most * width
