"""The list of a run's images, kept on disk from its beginning, so that all worker processes here use the same one.

A process that starts later, or again, would otherwise see other files, split them differently, and train on images that
others test on. If the list cannot be stored, each process reads the data set itself.

While its list is stored, a run also keeps files that a new listing would leave out, such as DICOM localizers.
"""

import gzip
import json
import sys
import time
import zlib
from collections.abc import Callable
from contextlib import suppress
from dataclasses import fields
from pathlib import Path
from typing import Any

import numpy as np

from quorate.data.images import Images
from quorate.data.path_list import PathList
from quorate.infra.disk.files import write_whole

KEEP_S = 30 * 86_400.0
"""Seconds after which an old list is deleted when a new one is stored."""

FileId = tuple[int, int] | None
"""Inode and modification time of a stored list. None: there is none."""


class ImageListCache:
    """The lists of images in one folder, by key."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder

    def file_id(self, key: str) -> FileId:
        """Changes whenever another list is stored under the key, and is cheap to get."""
        try:
            status = self._path(key).stat()
        except OSError:
            return None
        return status.st_ino, status.st_mtime_ns

    def get(self, key: str, read: Callable[[], Images], *, refresh: bool) -> Images:
        """The list under a key. If there is none, or with refresh, `read` makes a new one, which is stored."""
        if not refresh and (stored := self.load(key)):
            return stored
        images = read()
        with suppress(OSError):  # each process then has a list of its own
            self.folder.mkdir(parents=True, exist_ok=True)
            self._delete_old()
            write_whole(self._path(key), gzip.compress(json.dumps(_to_json(images)).encode(), 1))
        return images

    def load(self, key: str) -> Images | None:
        """The list under a key, if there is one."""
        try:
            return _from_json(dict(json.loads(gzip.decompress(self._path(key).read_bytes()))))
        except OSError, EOFError, zlib.error, ValueError, TypeError, KeyError:  # missing or damaged
            return None

    def _delete_old(self) -> None:
        for path in self.folder.glob("*.json.gz"):
            with suppress(OSError):  # another process deleted it first
                if path.stat().st_mtime < time.time() - KEEP_S:
                    path.unlink()

    def _path(self, key: str) -> Path:
        return self.folder / f"{key}.json.gz"


def _to_json(images: Images) -> dict[str, Any]:
    """Fields with their default are left out, so that workers that do not know them can read the list."""
    values = {f.name: value for f in fields(Images) if (value := getattr(images, f.name)) is not f.default}
    values.pop("findings", None)
    paths = {name: [str(path) for path in getattr(images, name)] for name in ("paths", "skipped")}
    return values | paths | {"labels": images.labels.tolist()}


def _from_json(stored: dict[str, Any]) -> Images:
    values: dict[str, Any] = {k: tuple(value) if isinstance(value, list) else value for k, value in stored.items()}
    paths = {"paths": PathList(stored["paths"]), "skipped": tuple(map(Path, stored["skipped"]))}
    values |= {name: tuple(map(sys.intern, stored[name])) for name in stored.keys() & {"domains", "clients", "parts"}}
    values |= {name: tuple(map(tuple, stored.get(name, ()))) for name in ("texts", "unknown")}
    values |= paths | {"labels": np.array(stored["labels"], dtype=np.int64)}
    return Images(**values)
