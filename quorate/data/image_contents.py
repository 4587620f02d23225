"""Recognises images by their content, also after their files were renamed or moved."""

import base64
import hashlib
import os
from collections.abc import Callable, Iterable, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from dataclasses import replace
from itertools import chain
from pathlib import Path

from quorate.data.images import Images
from quorate.data.path_list import PathList
from quorate.infra import activity
from quorate.infra.disk.file_status import exists
from quorate.pixels import image_files
from quorate.schemas.errors import DataError
from quorate.schemas.splits import KEY_LENGTH

BATCH, THREADS = 256, 4
"""Files that a thread reads in one go, and how many threads read."""


def short_hash(data: bytes) -> str:
    """A key of a SplitRecord."""
    return base64.b64encode(hashlib.sha256(data).digest()).decode()[:KEY_LENGTH]


def with_contents(images: Images) -> Images:
    """The images with the hashes and stamps of their files. Reads each file, unless they have them already."""
    if images.contents:
        return images
    images = replace(images, paths=PathList(images.paths))
    stamps = tuple(map(_stamp, images.paths))  # first, so that a file that changes meanwhile is read again
    batches = (images.paths[start : start + BATCH] for start in range(0, len(images), BATCH))
    with ThreadPoolExecutor(THREADS) as pool:
        hashed = chain.from_iterable(pool.map(lambda paths: [content_of(path) for path in paths], batches))
        return replace(images, stamps=stamps, contents=tuple(activity.counting("hashing files", hashed, len(images))))


class ImageTracker:
    """Finds the images of a list where they are now. read: lists the data set again, or raises DataError.

    keeps_damaged: a file that can no longer be decoded stays, so that the task that needs it fails and names it.
    """

    def __init__(self, listed: Images, read: Callable[[], Images], *, keeps_damaged: bool = True) -> None:
        self._listed, self._read = listed, read
        self._keeps_damaged = keeps_damaged
        self._stamps = dict(zip(PathList(listed.paths).strings, listed.stamps, strict=True))
        self._new_contents: dict[Path, str] = {}
        self._moved: dict[Path, Path | None] = {}

    def find(self, listed: Sequence[Path]) -> list[Path | None]:
        """The current file of each listed image; None if the image is no longer in the data set."""
        if self._refresh(self._moved.get(path) or path for path in listed):
            self._search()
        return [self._moved.get(path, path) for path in listed]

    def _refresh(self, paths: Iterable[Path]) -> bool:
        """Hash those files again whose stamps have changed. Returns whether there were any."""
        changed = {path: stamp for path in paths if (stamp := _stamp(path)) != self._stamps.get(str(path))}
        self._new_contents |= {path: content_of(path) for path in changed}
        self._stamps |= {str(path): stamp for path, stamp in changed.items()}
        return bool(changed)

    def _search(self) -> None:
        paths = list(map(Path, self._stamps))
        with suppress(DataError):  # the files that are known still count
            paths.extend(self._read().paths)
        self._refresh(dict.fromkeys(paths))
        before = dict(zip(self._listed.paths, self._listed.contents, strict=True))
        now = before | self._new_contents
        others = {content: path for path, content in now.items() if before.get(path) != content}
        self._moved = {
            path: others.get(content) or (path if self._keeps_damaged and _is_damaged(path) else None)
            for path, content in before.items()
            if now[path] != content
        }


def _stamp(path: Path) -> str:
    """Changes when a file is written or replaced. Empty if there is no such file."""
    try:
        status = path.stat()
    except OSError:
        return ""
    return f"{status.st_ino} {status.st_size} {status.st_mtime_ns} {status.st_ctime_ns}"


def content_of(path: Path) -> str:
    """The key of a file's content."""
    try:
        return short_hash(image_files.read(path))
    except DataError:  # the task that needs the image reports it
        return short_hash(os.fsencode(path))


def _is_damaged(path: Path) -> bool:
    try:
        image_files.verify(path)
    except DataError:
        return exists(path)
    return False
