"""A run reads a copy of DATA, because `docker compose up` with another DATA takes the folder from the workers.

A copy is named after the state of its folder, so a changed folder gets a new one. A copy that no run needs becomes a
link to /data, so that the experiments of earlier runs still name the user's images.
"""

import os
import shutil
from collections.abc import Collection, Iterator
from pathlib import Path
from typing import Any

from quorate.infra.disk.files import whole_folder
from quorate.schemas.base import digest
from quorate.schemas.errors import DataError

DATA, COPIES = Path("/data"), Path("/copies")

BLOCK = 4096
"""Bytes that even the smallest file takes."""


def copy_of(folder: Path, copies: Path, largest: int) -> Path:
    """The copy of the folder as it is now, which is made if necessary. largest: in bytes.

    Raises DataError if the folder is larger than that or than half the free room, and OSError.
    """
    total, state = 0, []
    for path, status in _files(folder):
        total += max(status.st_size, BLOCK)
        if total > largest:
            raise DataError("it is larger than COPY_MB")
        state.append(f"{path.relative_to(folder)}\0{status.st_size}\0{status.st_ctime_ns}\0")
    copy = copies / digest(os.fsencode("".join(sorted(state))))[:12]
    if copy.is_symlink() or not os.path.isdir(copy):
        if 2 * total > shutil.disk_usage(copies).free:
            raise DataError("Docker's disk has too little room")
        with whole_folder(copy) as part:
            _copy(folder, part)
            copy.unlink(missing_ok=True)  # a link serves earlier runs until the copy is complete
    return copy


def release(copies: Path, needed: Collection[str], folder: Path) -> None:
    """Replace the copies that are not needed by links to the folder. needed: their paths."""
    for copy in list(copies.iterdir()):
        if not copy.is_symlink() and str(copy) not in needed:
            shutil.rmtree(copy)
            if not copy.name.startswith("."):  # else half a copy
                copy.symlink_to(folder)


def in_copy(value: Any, copy: Path) -> Any:
    """The values of an experiment, with the copy in place of /data or of an earlier copy."""
    if isinstance(value, dict):
        return {key: in_copy(inner, copy) for key, inner in value.items()}
    if isinstance(value, list):
        return [in_copy(inner, copy) for inner in value]
    if isinstance(value, str) and (root := _root_of(value)):
        return str(copy / Path(os.path.normpath(value)).relative_to(root))
    return value


def roots_in(value: Any) -> set[str]:
    """Which of /data and its copies the values of an experiment name."""
    if isinstance(value, dict | list):
        return set().union(*map(roots_in, value.values() if isinstance(value, dict) else value))
    return {str(root)} if isinstance(value, str) and (root := _root_of(value)) else set()


def _root_of(text: str) -> Path | None:
    path = Path(os.path.normpath(text))
    return next((root for root in (path, *path.parents) if root == DATA or root.parent == COPIES), None)


def _files(folder: Path) -> Iterator[tuple[Path, os.stat_result]]:
    """The files and the links below a folder."""
    with os.scandir(folder) as entries:
        for entry in entries:
            if entry.is_dir(follow_symlinks=False):
                yield from _files(Path(entry))
            elif entry.is_symlink() or entry.is_file():
                yield Path(entry), entry.stat(follow_symlinks=False)


def _copy(folder: Path, target: Path) -> None:
    """Without the permissions: a copy of a read-only folder could not be deleted."""
    for path, status in _files(folder):
        new = target / path.relative_to(folder)
        new.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(path, new, follow_symlinks=False)
        os.utime(new, ns=(status.st_atime_ns, status.st_mtime_ns), follow_symlinks=False)
