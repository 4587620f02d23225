"""Small versions of images, by which copies are recognised, and their cache.

A thumbnail is the whole picture squashed into a square. Its sketch is a locality-sensitive hash (Charikar's SimHash):
the more two thumbnails correlate, the fewer bits of their sketches differ.
"""

import hashlib
import io
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import cache
from itertools import islice
from pathlib import Path

import numpy as np
import numpy.typing as npt
from PIL import Image

from quorate.data.feature_cache.sqlite_store import SqliteStore
from quorate.data.image_contents import THREADS, short_hash
from quorate.infra import activity
from quorate.pixels import decoding, image_files, jpeg_reduction
from quorate.schemas.errors import DataError, StoreError

FILE = "thumbnails.sqlite"
"""In the folder of the cache."""

SIDE, COLOUR_SIDE = 64, 16
"""Pixels along each side of a thumbnail: of its brightness, and of its two planes of colour."""

SKETCH_BITS = 1024

_OUTLINE_SIDE = 16
"""Pixels along each side of an outline: a small grey picture that is stored whenever an image is decoded here."""

BATCH = 1024
"""Images that are decoded before the results are stored. A task that is stopped loses no more than these."""

Plane = npt.NDArray[np.int16]


class Thumbnails:
    """Computes for image files, given by their content hashes, what the cache lacks. Leaves out unreadable files."""

    def __init__(self, folder: Path) -> None:
        self._store = SqliteStore(folder / FILE, durable=False)

    def sketches(self, files: Mapping[str, str | Path]) -> dict[str, bytes]:
        """The sketch of each image."""
        return self._get("sketch", files, SKETCH_BITS // 8, _sketches)

    def pixels(self, files: Mapping[str, str | Path]) -> dict[str, bytes]:
        """The thumbnail of each image, for `brightness` and `colour`."""
        return self._get("thumbnail", files, SIDE**2 + 2 * COLOUR_SIDE**2, list)

    def outlines(self, files: Mapping[str, str | Path]) -> dict[str, bytes]:
        """The outline of each image: its brightness, row by row."""
        return self._get("outline", files, _OUTLINE_SIDE**2, _outlines)

    def _get(
        self, kind: str, files: Mapping[str, str | Path], size: int, convert: Callable[[list[bytes]], list[bytes]]
    ) -> dict[str, bytes]:
        def key(kind: str, content: str) -> str:  # under the plain key, a cache may hold a TIFF as a blank
            return f"{kind}:{content}" + (":tiff" if str(files[content]).lower().endswith((".tif", ".tiff")) else "")

        found: dict[str, bytes] = {}
        with suppress(StoreError), self._store.reading() as read:  # without a cache it only takes longer
            remaining = iter(files)
            while keys := {key(kind, content): content for content in islice(remaining, BATCH)}:
                found |= {keys[key]: value for key, value in read(keys, size).items()}
        missing = [content for content in files if content not in found]
        for start in range(0, len(missing), BATCH):
            activity.report("searching for copies", start, len(missing))
            made = _read_all({content: Path(files[content]) for content in missing[start : start + BATCH]})
            values = dict(zip(made, convert(list(made.values())), strict=True))
            outlines = zip((key("outline", content) for content in made), _outlines(list(made.values())), strict=True)
            with suppress(StoreError):
                self._store.write(dict(outlines) | {key(kind, content): value for content, value in values.items()})
            found |= values
        return found


def brightness(thumbnail: bytes) -> Plane:
    """int16 (SIDE, SIDE), from 0 to 255."""
    return np.frombuffer(thumbnail, np.uint8, SIDE**2).reshape(SIDE, SIDE).astype(np.int16)


def colour(thumbnail: bytes) -> Plane:
    """Cb and Cr, int16 (2 * COLOUR_SIDE**2,), from 0 to 255."""
    return np.frombuffer(thumbnail, np.uint8, offset=SIDE**2).astype(np.int16)


def halved(plane: Plane) -> Plane:
    """The sums of two by two pixels, in one row."""
    rows = plane[::2] + plane[1::2]
    return (rows[:, ::2] + rows[:, 1::2]).ravel()


def _read_all(files: Mapping[str, Path]) -> dict[str, bytes]:
    with ThreadPoolExecutor(THREADS) as pool:
        made = zip(files, pool.map(_read, files, files.values()), strict=True)
        return {content: thumbnail for content, thumbnail in made if thumbnail}


def _read(content: str, path: Path) -> bytes | None:
    """The thumbnail of a file; None if the file no longer has this content, or is no image."""
    try:
        data = image_files.read(path)
        if short_hash(data) != content:
            return None
        image = _small_jpeg(data) or _squashed(image_files.decode(path, data))
    except DataError:  # the task that needs the image reports it
        return None
    return packed(image)


def packed(image: Image.Image) -> bytes:
    """The thumbnail of an image with SIDE pixels a side."""
    grey, *colours = image.convert("YCbCr").split()
    return b"".join(plane.tobytes() for plane in (grey, *(c.reduce(SIDE // COLOUR_SIDE) for c in colours)))


def _small_jpeg(data: bytes) -> Image.Image | None:
    """An ordinary JPEG file, of which only as much is decoded as a thumbnail needs. None for any other file."""
    if jpeg_reduction.factor(data, 1) == 1:
        return None
    with suppress(ValueError, OSError), decoding.open_image(io.BytesIO(data)) as image:
        if decoding.is_plain(image) and (drafted := image.draft(None, (2 * SIDE, 2 * SIDE))):
            return _squashed(image.convert("RGB"), drafted[1])
    return None


def _squashed(image: Image.Image, box: tuple[float, float, float, float] | None = None) -> Image.Image:
    return image.resize((SIDE, SIDE), Image.Resampling.BILINEAR, box)


def _outlines(thumbnails: list[bytes]) -> list[bytes]:
    return [
        Image.frombytes("L", (SIDE, SIDE), t[: SIDE**2]).reduce(SIDE // _OUTLINE_SIDE).tobytes() for t in thumbnails
    ]


def _sketches(thumbnails: list[bytes]) -> list[bytes]:
    """On which side of each hyperplane a thumbnail lies. The sums are exact, so all machines agree."""
    normals = _normals()
    rows = np.array([halved(brightness(thumbnail)) for thumbnail in thumbnails], np.float32).reshape(-1, len(normals))
    return [bits.tobytes() for bits in np.packbits(rows @ normals > 0, axis=1)]


@cache
def _normals() -> npt.NDArray[np.float32]:
    """Columns of 1 and -1 in a fixed random order. Each sums to 0, so the mean brightness does not count."""
    pixels = (SIDE // 2) ** 2
    chance = np.frombuffer(hashlib.shake_128(b"sketch").digest(4 * pixels * SKETCH_BITS), "<u4")
    order = np.argsort(chance.reshape(SKETCH_BITS, pixels), kind="stable")
    return np.asarray(np.where(pixels // 2 > order.T, 1, -1), dtype=np.float32)
