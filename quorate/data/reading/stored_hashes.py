"""Follows an image by the hash that was stored with its label, so that the label stays with its pixels."""

import hashlib
import os
from collections.abc import Callable, Iterable, Mapping
from functools import cache
from pathlib import Path
from typing import NamedTuple

from quorate.data.multimaps import lists_by_key

HASH_COLUMN, SIZE_COLUMN = "sha256", "bytes"
"""The columns in which a table stores a `Content`."""

REVISION_COLUMN = "log_entry"
"""The column that says which state of its log a table of `quorate label` shows."""

BOOKKEEPING = (HASH_COLUMN, SIZE_COLUMN, REVISION_COLUMN)


class Content(NamedTuple):
    """sha256: of a file, in lower-case hex. size: its bytes, if known. Files of other sizes need not be read."""

    sha256: str
    size: int | None = None


class Stored(NamedTuple):
    """Where an image was when it got its label, and what that file held."""

    path: Path
    content: Content


def read_content(path: Path) -> Content | None:
    """Return what a file holds now; None if it cannot be read."""
    if not os.path.isfile(path):  # opening a pipe could block forever
        return None
    try:
        with path.open("rb") as file:
            return Content(hashlib.file_digest(file, "sha256").hexdigest(), file.tell())
    except OSError:
        return None


def follow[K](stored: Mapping[K, Stored], archive: Callable[[], Iterable[Path]]) -> dict[K, Path]:
    """Return the present file of each image that still has one.

    An image stays at its path if that has its content. Otherwise it takes a file with its content that no other has
    taken, and prefers one with its name. archive: lists the files to search, and is called only if one has moved.
    """
    read = cache(read_content)

    def holds(path: Path, content: Content) -> bool:
        found = read(path)
        return found is not None and found.sha256 == content.sha256

    found = {key: own.path for key, own in stored.items() if holds(*own)}
    lost = {own: None for key, own in stored.items() if key not in found}
    if not lost:
        return found
    free = sorted(set(archive()) - set(found.values()))
    sizes = {own.content.size for own in lost}
    likely = free if None in sizes else [path for path in free if _size(path) in sizes]
    by_hash = lists_by_key((content.sha256, path) for path in likely if (content := read(path)))
    moved = _shared_out(lost, by_hash)
    return found | {key: moved[own] for key, own in stored.items() if own in moved}


def _shared_out(lost: Iterable[Stored], by_hash: Mapping[str, list[Path]]) -> dict[Stored, Path]:
    """Give each image one of the copies of its content. Those whose name is still there choose first."""
    moved: dict[Stored, Path] = {}
    for needs_name in (True, False):
        for own in (own for own in lost if own not in moved):
            copies = by_hash.get(own.content.sha256, [])
            if path := next((path for path in copies if path.name == own.path.name or not needs_name), None):
                moved[own] = path
                copies.remove(path)
    return moved


def _size(path: Path) -> int | None:
    try:
        return path.stat().st_size
    except OSError:
        return None
