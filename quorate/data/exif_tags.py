"""Reads single tags of EXIF. Pillow's own reader copies every value, which is slow, and endless for a damaged file."""

import struct
from itertools import pairwise
from typing import NamedTuple

PREFIX = b"Exif\0\0"

_ORDERS = {b"II*\0": "<", b"MM\0*": ">"}
_DETAILS = 0x8769
_LONGEST = 64
_SIZES = {3: 2, 8: 2, 4: 4, 9: 4, 11: 4, 13: 4, 5: 8, 10: 8, 12: 8, 16: 8}
"""Bytes of a value, for the types that take more than one."""


class Tag(NamedTuple):
    """kind: TIFF's number for the type. value: where the values begin, or they themselves if they fit into 4 bytes."""

    kind: int
    values: int
    value: bytes


class ExifTags:
    """The tags of the first directory. Raises ValueError if that is damaged."""

    def __init__(self, exif: bytes) -> None:
        self._data = exif.removeprefix(PREFIX)
        if self._data[:4] not in _ORDERS:
            raise ValueError("not EXIF")
        self._order = _ORDERS[self._data[:4]]
        self.tags = self._directory(self._data[4:8])

    def is_whole(self) -> bool:
        """Whether the values of all tags lie within the EXIF, and none overlap."""
        spans = [(len(self._data), 0)]
        for tag in self.tags.values():
            size = tag.values * _SIZES.get(tag.kind, 1)
            if size > len(tag.value):
                spans.append((struct.unpack(f"{self._order}I", tag.value)[0], size))
        spans.sort()
        return not spans[-1][1] and all(start + size <= end for (start, size), (end, _) in pairwise(spans))

    def add_details(self) -> None:
        """Add the tags of the directory that describes the shot. Raises ValueError."""
        if _DETAILS in self.tags:
            self.tags |= self._directory(self.tags[_DETAILS].value)

    def text(self, number: int) -> str:
        """The beginning of a tag's text; empty if there is no such tag."""
        _, length, value = self.tags.get(number, (0, 0, b""))
        if length > len(value):
            (start,) = struct.unpack(f"{self._order}I", value)
            value = self._data[start : start + min(length, _LONGEST)]
        return value[:length].partition(b"\0")[0].decode("latin-1")

    def _directory(self, pointer: bytes) -> dict[int, Tag]:
        try:
            (start,) = struct.unpack(f"{self._order}I", pointer)
            (count,) = struct.unpack_from(f"{self._order}H", self._data, start)
            (entries,) = struct.unpack_from(f"{12 * count}s", self._data, start + 2)
        except struct.error:
            raise ValueError("truncated EXIF") from None
        return {number: Tag(*rest) for number, *rest in struct.iter_unpack(f"{self._order}HHI4s", entries)}
