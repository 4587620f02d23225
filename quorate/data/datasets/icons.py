"""Icons by thirteen design teams: a data set that needs no download.

With the teams as owners, it keeps the split of its published results: groups count only in each owner's stratified
split, and copies are not looked for. A partition must know the groups, or it would spread a drawing over its owners.
"""

import functools
import io
import json
import lzma
import shutil
import struct
import tempfile
import zlib
from collections import Counter
from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.data.images import Images, ListedImage, build_images
from quorate.data.train_test_split import PARTS, grouped
from quorate.infra.disk.files import whole_folder, write_whole
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.errors import DataError

PACKED = Path(__file__).with_suffix(".xz")
KEY = "566e7e06ff34003b"
"""Names the folder in the cache. Other pictures need another key."""

SIDE = 64
HEAD = 48
"""About so many bytes of a picture's compressed pixels are Huffman tables, which resemble those of other pictures."""


class Icons(Plugin):
    """Things as design teams have drawn them, in the domains outline, solid and emoji; 64 x 64 pixels.

    77 classes. Each team is an owner. The split keeps the styles of one drawing together.
    CREDITS.md credits the teams.
    """

    class Params(Frozen):
        """by_team: each team is an owner; `false` lets a partition divide the icons."""

        by_team: bool = True

    params: Params

    def images(self, cache: Path) -> Images:
        """The files `<cache>/icons/<key>/<domain>/<class>/<team>_<drawing>_<icon>.png`. Raises DataError."""
        folder = cache / "icons" / KEY
        paths = [path for path in unpack(folder) if path.suffix == ".png"]
        teams = [path.name.partition("_")[0] for path in paths]
        images = build_images(
            [ListedImage(p.parts[-3], p.parts[-2], p, team) for p, team in zip(paths, teams, strict=True)]
        )
        drawings = [(path.parts[-2], *path.name.split("_")[:2]) for path in images.paths]
        groups = tuple(f"{team} {thing} {number}" for thing, team, number in drawings)
        by_team = self.params.by_team
        return replace(images, groups=groups, clients=images.clients if by_team else (), is_pinned=by_team)


@functools.cache
def _contents() -> dict[str, bytes]:
    """The files by name. The archive keeps like parts of the PNGs together, and nothing that follows from them.

    It has a line of JSON, the sizes of the palettes, their colours, the heads of all pixels, and then their tails.
    """
    archive = io.BytesIO(lzma.decompress(PACKED.read_bytes()))
    credits, *names = json.loads(archive.readline())
    sizes = list(archive.read(len(names)))
    steps = np.frombuffer(archive.read(3 * sum(sizes)), np.uint8).reshape(3, -1)  # red, green - red, blue - green
    palettes = io.BytesIO(steps.cumsum(axis=0, dtype=np.uint8).T.tobytes())
    heads = [archive.read(HEAD) for _ in names]
    pngs = (_png(palettes.read(3 * size), _pixels(head, archive)) for size, head in zip(sizes, heads, strict=True))
    return {"credits.csv": credits.encode(), **dict(zip(names, pngs, strict=True))}


def _pixels(head: bytes, tails: io.BytesIO) -> bytes:
    """The next picture's zlib stream. It is not compressed again, because builds of zlib give different bytes."""
    inflater, ahead = zlib.decompressobj(-zlib.MAX_WBITS), head + tails.read(SIDE * SIDE)
    checksum = zlib.adler32(inflater.decompress(ahead))
    tails.seek(-len(inflater.unused_data), io.SEEK_CUR)
    return b"\x78\xda" + ahead.removesuffix(inflater.unused_data) + checksum.to_bytes(4)


def _png(palette: bytes, pixels: bytes) -> bytes:
    depth = next(bits for bits in (1, 2, 4, 8) if len(palette) <= 3 * 2**bits)
    chunks = (b"IHDR" + struct.pack(">IIBB3x", SIDE, SIDE, depth, 3), b"PLTE" + palette, b"IDAT" + pixels, b"IEND")
    framed = ((len(chunk) - 4).to_bytes(4) + chunk + zlib.crc32(chunk).to_bytes(4) for chunk in chunks)
    return b"\x89PNG\r\n\x1a\n" + b"".join(framed)


def unpack(folder: Path) -> list[Path]:
    """The packed files in this folder, sorted. Those that are missing or incomplete are written. Raises DataError."""
    files = _files_in(folder)
    try:
        for path, content in files:
            if _size(path) != len(content):
                path.parent.mkdir(parents=True, exist_ok=True)
                write_whole(path, content)
    except OSError as e:
        raise DataError(f"cannot write {e.filename}: {e.strerror}", hint="QUORATE_CACHE names the folder") from e
    return [path for path, _ in files]


@functools.lru_cache(maxsize=1)
def _files_in(folder: Path) -> list[tuple[Path, bytes]]:
    """A run lists its images several times, and making thousands of paths is most of that."""
    return sorted((folder / name, content) for name, content in _contents().items())


def _size(path: Path) -> int | None:
    try:
        return path.stat().st_size
    except FileNotFoundError:
        return None


def write_for_owners(folder: Path, owners: int) -> int:
    """Deal the teams out and write `<folder>/owner-1/<train, val or test>/<class>/<file>.png`, without the emoji.

    Returns the number of images. Raises DataError, OSError.
    """
    with whole_folder(folder) as building, tempfile.TemporaryDirectory() as unpacked:
        images = Icons(Icons.Params()).images(Path(unpacked))
        icons = images.take(np.flatnonzero(np.array(images.domains) != "emoji"))
        teams = [team for team, _ in Counter(icons.clients).most_common()]
        for number, team in enumerate(teams):
            _write(
                icons.take(np.flatnonzero(np.array(icons.clients) == team)), building / f"owner-{number % owners + 1}"
            )
    return len(icons)


def _write(icons: Images, folder: Path) -> None:
    parts = grouped(icons.groups, np.random.default_rng(0))
    for part in PARTS:
        for path in icons.take(getattr(parts, part)).paths:
            place = folder / part / path.parent.name / f"{path.parents[1].name}_{path.name}"
            place.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(path, place)
