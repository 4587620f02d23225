"""Walks a user's folder, in the same way for training, for every command and for an export. A part of `decoding`.

- Files and folders come in the order of their names.
- Links are followed, unless they lead in a circle. A folder that is linked twice is walked twice.
- A broken link counts as a file, so that it is reported.
- What operating systems leave behind is ignored.
"""

import errno
import os
import re
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Literal, NamedTuple

SYSTEM_FILES = re.compile(
    r"""\..*|__MACOSX|Icon\r                                                        # macOS, and all hidden files
    |Thumbs\.db|ehthumbs.*\.db|desktop\.ini|~\$.*|\$RECYCLE\.BIN|RECYCLER|System\ Volume\ Information   # Windows
    |@eaDir|@tmp|@Recycle|@Recently-Snapshot|\#recycle|\#snapshot|Network\ Trash\ Folder|Temporary\ Items   # a NAS
    |lost\+found|__pycache__|.*~|~syncthing~.*|.*\.(tmp|temp|part|partial|crdownload|!sync)   # Linux; half a transfer
    """,
    re.IGNORECASE | re.VERBOSE,
)
"""Names of files and folders that operating systems and transfers leave behind. They are ignored."""

SIDE_FILES = re.compile(
    r".*\.(txt|md|rst|pdf|html?|xml|jsonl?|[ct]sv|xlsx|ya?ml|mat|log|safetensors)", re.IGNORECASE | re.DOTALL
)
"""Files that describe images, and the results of runs that were started beside them."""

MAX_DEPTH = 64
"""Levels of folders below the root."""

_IsExcluded = Callable[[str], bool]


class FolderError(Exception):
    """A folder cannot be read, or a link leads to a place that cannot."""


class Entry(NamedTuple):
    """What a walk meets. path: below the root, with forward slashes. why: the reason if it is unreadable."""

    kind: Literal["file", "ignored", "excluded", "unreadable", "too deep"]
    path: str
    why: str = ""


def walk(root: Path, is_excluded: _IsExcluded = lambda _: False) -> Iterator[Entry]:
    """Everything below a folder, one by one. Only the names in the current folders are in memory."""
    return _walk_folder(root, "", is_excluded, above=())


def entries(folder: Path) -> list[os.DirEntry[str]]:
    """What is in a folder, sorted by name. Raises FolderError."""
    try:
        with os.scandir(folder) as found:
            return sorted(found, key=lambda entry: entry.name)
    except OSError as e:
        raise FolderError(f"cannot read folder {folder}: {e.strerror}") from None
    except ValueError as e:  # a null byte in its name
        raise FolderError(f"cannot read folder {str(folder)!r}: {e}") from None


def is_folder(entry: os.DirEntry[str] | Path) -> bool:
    """Whether this is a folder. Raises FolderError without permission to look, so that no images are missed."""
    try:
        return stat.S_ISDIR(entry.stat().st_mode) if isinstance(entry, Path) else entry.is_dir()
    except ValueError:  # a null byte in its name
        return False
    except OSError as e:
        if e.errno in (errno.ENOENT, errno.ELOOP, errno.ENOTDIR, errno.EINVAL):  # a broken link, or no valid name
            return False
        raise FolderError(f"cannot read {os.fspath(entry)}: {e.strerror}") from None


def _walk_folder(root: Path, path: str, is_excluded: _IsExcluded, above: tuple[str, ...]) -> Iterator[Entry]:
    """above: the real paths of the folders that lead to this one."""
    try:
        found = entries(root / path)
    except FolderError as e:
        yield Entry("unreadable", path, str(e))
        return
    real = os.path.realpath(root / path)
    if real in above:
        yield Entry("ignored", path)
    elif len(above) > MAX_DEPTH:
        yield Entry("too deep", path)
    else:
        for entry in found:
            inner = f"{path}/{entry.name}" if path else entry.name
            if last := _end_of_walk(entry, inner, is_excluded):
                yield last
            else:
                yield from _walk_folder(root, inner, is_excluded, (*above, real))


def _end_of_walk(entry: os.DirEntry[str], path: str, is_excluded: _IsExcluded) -> Entry | None:
    """What an entry is; None for a folder to walk into."""
    if SYSTEM_FILES.fullmatch(entry.name):
        return Entry("ignored", path)
    if is_excluded(path):
        return Entry("excluded", path)
    try:
        return None if is_folder(entry) else Entry("file", path)
    except FolderError as e:
        return Entry("unreadable", path, str(e))
