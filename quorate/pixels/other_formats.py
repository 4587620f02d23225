"""Names files that users take for images, but that are not read, and says what to do. A part of `decoding`."""

import re
import zlib
from contextlib import suppress
from typing import BinaryIO

from PIL import TiffImagePlugin

ARRAYS = "save each image in it as a PNG or TIFF file"
UNPACK = "unpack it, and use the folder"

REASONS = {
    rb"version https://git-lfs": "a Git LFS pointer, not the image itself: run `git lfs pull`",
    rb"\x93NUMPY": f"a NumPy array (npy): {ARRAYS}",
    rb"PK\x03\x04.{26}[^\0/]*\.npy": f"NumPy arrays (npz): {ARRAYS}",
    rb"\x89HDF": f"an HDF5 file: {ARRAYS}",
    rb".{344}n[+i]1\0|.{4}n[+i]2\0": "a NIfTI volume: save the slices that matter as PNG or TIFF files",
    rb"PK\x03\x04": f"a zip archive: {UNPACK}",
    rb".{257}ustar": f"a tar archive: {UNPACK}",
    rb"7z\xbc\xaf": f"a 7z archive: {UNPACK}",
    rb"Rar!\x1a": f"a RAR archive: {UNPACK}",
    rb"\x1f\x8b|BZh[1-9]|\xfd7zXZ|\x28\xb5\x2f\xfd": f"a compressed archive (gz, bz2, xz or zst): {UNPACK}",
}
"""By a pattern for the first bytes. The first match counts."""

SAMPLES_PER_PIXEL = 0x0115


def reason(file: BinaryIO, start: bytes) -> str:
    """What a file is that Pillow cannot open, and the way out; empty if it is unknown. start: its first bytes."""
    bands = _bands(file, start)
    if bands == 2 or bands > 4:
        return f"a TIFF with {bands} bands: save one band, or three as red, green and blue, in a new file"
    return _known(_inside_gzip(file, start)) or _known(start)


def _known(start: bytes) -> str:
    return next((text for pattern, text in REASONS.items() if re.match(pattern, start, re.DOTALL)), "")


def _inside_gzip(file: BinaryIO, start: bytes) -> bytes:
    """The first bytes of what a gzip file holds, as in `.nii.gz`; none for other files."""
    if start.startswith(b"\x1f\x8b"):
        file.seek(0)
        with suppress(zlib.error):
            return zlib.decompressobj(16 + zlib.MAX_WBITS).decompress(file.read(4096), len(start) + 512)
    return b""


def _bands(file: BinaryIO, start: bytes) -> int:
    """The number of bands of a TIFF file; 0 for other files."""
    with suppress(Exception):  # Pillow raises all kinds of errors for a damaged header
        tags = TiffImagePlugin.ImageFileDirectory_v2(start[: 16 if start[2:3] == b"+" else 8])
        file.seek(tags.next)
        tags.load(file)
        return int(tags[SAMPLES_PER_PIXEL])
    return 0
