"""What is at a path. If the system cannot tell, these functions raise OSError: unreadable does not mean absent.

Use them in place of the methods of `Path`. Since Python 3.14 those answer False after any error, and `glob` has always
skipped a locked folder. Use `os.path` where False is the right answer to an error, as for a hint.
"""

import errno
import fnmatch
import os
import stat
from pathlib import Path

_ABSENT = (errno.ENOENT, errno.ENOTDIR, errno.ELOOP, errno.EBADF)
_ABSENT_ON_WINDOWS = (21, 123, 1921)
"""A drive that is not ready, an invalid name, and a link to itself."""


def exists(path: Path) -> bool:
    """Whether anything is there. A broken link leads to nothing."""
    return _mode(path) is not None


def is_dir(path: Path) -> bool:
    """Whether it is a folder, or a link to one."""
    return stat.S_ISDIR(_mode(path) or 0)


def is_file(path: Path) -> bool:
    """Whether it is a regular file, or a link to one."""
    return stat.S_ISREG(_mode(path) or 0)


def matching(folder: Path, pattern: str) -> list[Path]:
    """The entries of a folder whose names match, sorted. A missing folder has none."""
    try:
        return [folder / name for name in sorted(fnmatch.filter(os.listdir(folder), pattern))]
    except OSError as e:
        _raise_unless_absent(e)
    return []


def _mode(path: Path) -> int | None:
    try:
        return path.stat().st_mode
    except OSError as e:
        _raise_unless_absent(e)
    except ValueError:  # a null byte in its name
        pass
    return None


def _raise_unless_absent(error: OSError) -> None:
    if error.errno not in _ABSENT and getattr(error, "winerror", None) not in _ABSENT_ON_WINDOWS:
        raise error
