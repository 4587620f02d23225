"""Icons by thirteen design teams: a data set that needs no download.

It keeps the split of its published results: groups count only in each owner's stratified split, and copies are not
looked for.
"""

import functools
import io
import json
import lzma
import re
import shutil
import tempfile
import zlib
from collections import Counter
from dataclasses import replace
from pathlib import Path

import numpy as np

from quorate.data.images import Images, ListedImage, build_images
from quorate.data.train_test_split import PARTS, grouped
from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import whole_folder, write_whole
from quorate.schemas.base import Frozen, Plugin, digest
from quorate.schemas.errors import DataError

PACKED = Path(__file__).with_suffix(".xz")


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
        folder = cache / "icons" / digest(_archive())[:16]
        paths = [path for path in unpack(folder) if path.suffix == ".png"]
        teams = [path.name.partition("_")[0] for path in paths]
        images = build_images(
            [ListedImage(p.parents[1].name, p.parent.name, p, team) for p, team in zip(paths, teams, strict=True)]
        )
        drawings = [(path.parent.name, *path.name.split("_")[:2]) for path in images.paths]
        groups = tuple(f"{team} {thing} {number}" for thing, team, number in drawings)
        return replace(images, groups=groups, clients=images.clients if self.params.by_team else (), is_pinned=True)


@functools.cache
def _archive() -> bytes:
    """A line of JSON with the size of each file, and then the files.

    They are compressed as a whole, because small pictures have much in common. The headers of zip would add 4 %.
    """
    return toggle_checksums(lzma.decompress(PACKED.read_bytes()))


def toggle_checksums(archive: bytes) -> bytes:
    """Replace the checksums of the PNGs' chunks with zeros, which compress well, or put them back. xz has its own."""
    toggled = bytearray(archive)
    for chunk in re.finditer(rb"PLTE|IDAT", archive):
        end = chunk.end() + int.from_bytes(archive[chunk.start() - 4 : chunk.start()])
        checksum = int.from_bytes(archive[end : end + 4]) ^ zlib.crc32(archive[chunk.start() : end])
        toggled[end : end + 4] = checksum.to_bytes(4)
    return bytes(toggled)


def unpack(folder: Path) -> list[Path]:
    """The packed files in this folder, sorted. Those that are missing or incomplete are written. Raises DataError."""
    archive = io.BytesIO(_archive())
    files = {folder / name: archive.read(size) for name, size in json.loads(archive.readline()).items()}
    try:
        for path, content in files.items():
            if not exists(path) or path.stat().st_size != len(content):
                path.parent.mkdir(parents=True, exist_ok=True)
                write_whole(path, content)
    except OSError as e:
        raise DataError(f"cannot write {e.filename}: {e.strerror}", hint="QUORATE_CACHE names the folder") from e
    return sorted(files)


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
