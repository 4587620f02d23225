"""Replaces a file that a person may have written: it keeps its mode, its owner and the links that lead to it."""

import errno
import os
import shutil
from itertools import count
from pathlib import Path

from quorate.infra.disk.file_status import exists, is_file
from quorate.infra.disk.files import move_once, write_whole


def is_read_only(path: Path) -> bool:
    """Whether the file may not be changed. Its mode counts for root too."""
    return not (path.stat().st_mode & 0o222 and os.access(path, os.W_OK))


def rewrite(path: Path, data: bytes) -> None:
    """Replace the content of a file, atomically if a new file can take its place. Raises OSError."""
    try:
        write_whole(path.resolve(), data, _move_as_same_file)
    except OSError as e:
        # Not so in a locked folder, for the file of another user, or for one that is mounted into a container.
        if e.errno not in (errno.EACCES, errno.EPERM, errno.EROFS, errno.EBUSY):
            raise
        path.write_bytes(data)


def keep_copy(path: Path) -> Path:
    """Return a copy that only this user may read: NAME.old, or else NAME.old2 and so on. Raises OSError."""
    data = path.read_bytes()
    names = (path.with_name(f"{path.name}.old{number if number > 1 else ''}") for number in count(1))
    copy = next(name for name in names if not exists(name, follow_symlinks=False) or _is_copy(name, data))
    if not exists(copy):
        write_whole(copy, data, move_once)
    return copy


def _is_copy(path: Path, data: bytes) -> bool:
    return not path.is_symlink() and is_file(path) and os.access(path, os.R_OK) and path.read_bytes() == data


def _move_as_same_file(new: str, old: str | Path) -> None:
    """A worker may read the file as another user."""
    wanted = os.stat(old)
    made = os.stat(new)
    if (wanted.st_uid, wanted.st_gid) != (made.st_uid, made.st_gid):
        os.chown(new, wanted.st_uid, wanted.st_gid)
    shutil.copymode(old, new)
    os.replace(new, old)
