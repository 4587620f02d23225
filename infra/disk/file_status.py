"""What is at a path. If the system cannot tell, these functions raise OSError: unreadable does not mean absent.

Use them in place of the methods of `Path`. Those answer False after any error, and `glob` skips a locked folder.
Use `os.path` where False is the right answer to an error, as for a hint.
"""

import errno
import fnmatch
import os
import stat
from contextlib import suppress
from pathlib import Path

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EBADF)
_ABSENT_ON_WINDOWS = (21, 123, 1921)
"""A drive that is not ready, an invalid name, and a link to itself."""


def exists(path: Path, *, follow_symlinks: bool = True) -> bool:
    """Whether anything is there. A broken link counts only if links are not followed."""
    return _mode(path, follow_symlinks=follow_symlinks) is not None


def is_dir(path: Path) -> bool:
    """Whether it is a folder, or a link to one."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    """Whether it is a regular file, or a link to one."""
    return stat.S_ISREG(_mode(path) or 0)


def matching(folder: Path, pattern: str) -> list[Path]:
    """The entries of a folder whose names match, sorted. A missing folder has none."""
    with suppress(FileNotFoundError):  # another process may delete it
        names = os.listdir(folder) if is_dir(folder) else []
        return [folder / name for name in sorted(fnmatch.filter(names, pattern))]
    return []


def path_from(folder: Path, path: Path) -> str:
    """The path for a file in the folder to name. It is relative, unless `..` would lead elsewhere because of a link."""
    with suppress(ValueError):  # on another drive of Windows
        relative = os.path.relpath(path, folder)
        if (folder / relative).resolve() == path.resolve():
            return relative
    return str(path.absolute())


def other_spelling(path: Path) -> str | None:
    """The name that the path leads to, if it differs in case. File systems of macOS and Windows ignore case."""
    if not (os.path.exists(path.parent / path.name.swapcase()) and os.path.exists(path)):
        return None
    names = [name for name in os.listdir(path.parent) if name.lower() == path.name.lower()]
    return names[0] if names and path.name not in names else None


def means_absent(error: OSError) -> bool:
    """Whether the error says that nothing is at the path."""
    return error.errno in _ABSENT or getattr(error, "winerror", None) in _ABSENT_ON_WINDOWS


def _mode(path: Path, *, follow_symlinks: bool = True) -> int | None:
    try:
        return os.stat(path, follow_symlinks=follow_symlinks).st_mode
    except OSError as e:
        if not means_absent(e):
            raise
    except ValueError:  # a null byte in its name
        pass
    return None
