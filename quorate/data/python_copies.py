"""The copies that `quorate.train` makes of its datasets, and how their images are recognised among other files.

A record knows an image by the bytes of its file. An image that came as pixels has only the file that we wrote, so its
original is found by comparing the pictures.
"""

from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

import numpy as np

from quorate.data.image_contents import with_contents
from quorate.data.image_copies import copy_sets
from quorate.data.images import Images
from quorate.data.path_list import PathList
from quorate.data.splitting.owners import read_images
from quorate.data.splitting.record_keys import LEARNED_FROM, key_set
from quorate.data.thumbnails import Thumbnails
from quorate.infra.disk.file_status import exists
from quorate.pixels import image_files
from quorate.schemas.base import digest
from quorate.schemas.errors import QuorateError
from quorate.schemas.experiment import Data
from quorate.schemas.splits import SplitRecord

FOLDER, TABLE = "python", "items.csv"
"""A copy is `<cache>/FOLDER/<hash>/TABLE`, with the images beside the table."""

ORIGINALS = ".originals"
"""A file beside the table, if all images are the user's own files."""

ROUNDING = 2
"""The levels by which outlines of the same pixels may differ, because that of a JPEG file is decoded in less detail."""


def may_have_pixels(data: Data | None) -> bool:
    """Whether these data are a copy in which some image may have come as pixels, and not as a file."""
    table = Path(str(data.params.get("file", ""))) if data and data.name == "csv" else Path()
    return table.name == TABLE and table.parent.parent.name == FOLDER and not exists(table.parent / ORIGINALS)


def with_same_pictures(record: SplitRecord, earlier: Sequence[Data], images: Images, cache: Path) -> SplitRecord:
    """Return the record, in which each of the images counts as the earlier image that shows the same picture.

    earlier: the data of the record's runs. A cropped or turned picture is not recognised, nor one whose earlier file
    is gone. So the record is no longer complete if both sides have images left over.
    """
    known = key_set("".join(record.keys.values()))
    now = _files(images)
    new = {content: file for content, file in now.items() if content not in known}
    if not new:
        return record
    before = {content: file for data in earlier for content, file in _listed(data, cache).items() if content in known}
    twins = _twins(before, new, cache)
    learned = key_set("".join(keys for use, keys in record.keys.items() if use in LEARNED_FROM))
    contents = before.keys() | key_set("".join(record.labels.values()))
    is_all_found = bool(contents) and contents & learned <= now.keys() | twins.keys()
    is_sure = is_all_found or new.keys() <= set[str]().union(*twins.values())
    replaced = twins.keys() - now.keys()
    return record.model_copy(update={
        "keys": {use: _with_twins(keys, twins) for use, keys in record.keys.items()},
        "folds": tuple(_with_twins(keys, twins) for keys in record.folds),
        "labels": {name: _with_twins(keys, twins, replaced) for name, keys in record.labels.items()},
        "is_complete": record.is_complete and is_sure,
    })  # fmt: skip


def _files(images: Images) -> dict[str, str]:
    """The files by their contents."""
    return dict(zip(with_contents(images).contents, PathList(images.paths).strings, strict=True))


def _listed(data: Data, cache: Path) -> dict[str, str]:
    """The files of an earlier run, if they are still here. A plugin or a download is not worth starting for that."""
    with suppress(QuorateError):
        if data.name in ("folder", "csv"):
            return _files(read_images(data, cache))
    return {}


def _twins(before: Mapping[str, str], new: Mapping[str, str], cache: Path) -> dict[str, set[str]]:
    """For earlier contents, the new ones that show the same picture."""
    files = {**before, **new} if before else {}
    thumbnails = Thumbnails(cache)
    sets = copy_sets(files, thumbnails)
    joined = set(map(sets.root, before)) & set(map(sets.root, new))
    left = thumbnails.outlines({content: file for content, file in files.items() if sets.root(content) not in joined})
    for content in _with_close_outlines(left, new.keys()):  # nearly flat pictures are copies only if they are equal
        with suppress(QuorateError):
            sets.join(content, _pixel_key(Path(files[content])))
    by_picture = defaultdict[str, set[str]](set)
    for content in new:
        by_picture[sets.root(content)].add(content)
    return {content: found for content in before if (found := by_picture.get(sets.root(content)))}


def _with_close_outlines(outlines: Mapping[str, bytes], new: Collection[str]) -> set[str]:
    """The contents that may have the same pixels as one on the other side. This spares decoding all the others."""
    earlier = sorted((content for content in outlines if content not in new), key=lambda own: sum(outlines[own]))
    rows = np.array([np.frombuffer(outlines[content], np.uint8) for content in earlier], np.int16)
    found = set[str]()
    means = rows.mean(axis=1) if earlier else []
    for content in (content for content in outlines if earlier and content in new):
        own = np.frombuffer(outlines[content], np.uint8)
        start, end = np.searchsorted(means, [own.mean() - ROUNDING, own.mean() + ROUNDING])
        close = start + np.flatnonzero(np.abs(rows[start:end] - own).max(axis=1) <= ROUNDING)
        found.update([content, *(earlier[place] for place in close)] if len(close) else ())
    return found


def _pixel_key(file: Path) -> str:
    image = image_files.decode(file, image_files.read(file))
    return f"{image.size} {digest(image.tobytes())}"


def _with_twins(text: str, twins: Mapping[str, set[str]], replaced: set[str] | None = None) -> str:
    """The keys of a text with their twins. replaced: keys to leave out."""
    keys = key_set(text)
    added = set[str]().union(*(twins[key] for key in keys & twins.keys()))
    return "".join(sorted(keys - (replaced or set()) | added))
