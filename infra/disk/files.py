"""Atomic writes: a file is written under a temporary name and then moved into place. No fsync.

If the process is killed or the disk is full, the old file stays. Reading is bounded: a pipe, a device or a huge file in
the place of an expected one costs neither time nor memory.
"""

import contextlib
import errno
import glob
import os
import secrets
import shutil
import stat
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO

from quorate.infra.disk.file_locks import wait_for_lock
from quorate.infra.disk.file_status import is_dir
from quorate.schemas.errors import QuorateError, StoreError

NO_WAIT = sum(getattr(os, name, 0) for name in ("O_NONBLOCK", "O_CLOEXEC", "O_BINARY"))
"""Flags to open a file that may be a pipe: do not wait for it, do not pass it to children, and read it as binary."""


def write_whole(path: str | Path, data: bytes, move: Callable[[str, str | Path], None] = os.replace) -> None:
    """Write a file atomically. Its folder must exist. move: `move_once`, so as not to replace a file.

    Raises OSError that names this file, not the temporary one.
    """
    temporary = os.path.join(os.path.dirname(path), f".{secrets.token_hex(8)}")
    try:
        _create(temporary, data)
        move(temporary, path)
    except OSError as e:
        raise OSError(e.errno, e.strerror, str(path)) from e
    finally:
        with contextlib.suppress(OSError):
            os.unlink(temporary)


def _create(path: str, data: bytes) -> None:
    """Write a new file that only its owner may read. `open` would make twice as many system calls."""
    file = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL | getattr(os, "O_BINARY", 0), 0o600)
    try:
        rest = memoryview(data)
        while rest:
            rest = rest[os.write(file, rest) :]
    finally:
        os.close(file)


@contextlib.contextmanager
def whole_folder(path: Path) -> Iterator[Path]:
    """A new folder to fill, which gets its name when it is complete. Raises OSError, also if the name is taken.

    It then deletes the unfinished folders for that name. Their writers were killed, or have come too late.
    """
    building = path.absolute().parent / f".{path.name}-{secrets.token_hex(6)}"
    try:
        building.mkdir(parents=True)
    except OSError as e:
        raise OSError(e.errno, e.strerror, str(path)) from e  # users do not know the temporary name
    try:
        yield building
        building.rename(path)
    except Exception as e:
        if is_folder(path) and any(path.iterdir()):
            raise FileExistsError(errno.EEXIST, "another command has just written this folder", str(path)) from e
        raise
    finally:
        shutil.rmtree(building, ignore_errors=True)
    for unfinished in building.parent.glob(f".{glob.escape(path.name)}-{'[0-9a-f]' * 12}"):
        shutil.rmtree(unfinished, ignore_errors=True)


def move_once(temporary: str, path: str | Path) -> None:
    """Rename a file within its folder, unless the new name is taken. Raises FileExistsError, OSError."""
    try:
        os.link(temporary, path)
    except FileExistsError:
        raise
    except OSError:  # exFAT and some network drives have no hard links
        _rename_once(temporary, path)


def _rename_once(temporary: str, path: str | Path) -> None:
    if os.name == "nt":
        return os.rename(temporary, path)  # never replaces a file on Windows
    folder = os.open(os.path.dirname(path) or ".", os.O_RDONLY)
    try:
        wait_for_lock(folder)  # other writers check before or after us
        if os.path.lexists(path):
            raise FileExistsError(errno.EEXIST, os.strerror(errno.EEXIST), str(path))
        os.rename(temporary, path)
    finally:
        os.close(folder)
    return None


def without_waiting(path: str, flags: int) -> int:
    """An `opener` for a file that may be a pipe. Unlike `os.fdopen`, `open` closes the descriptor of a folder."""
    return os.open(path, flags | NO_WAIT, 0o644)


@contextlib.contextmanager
def open_regular(path: str | Path, buffering: int = -1) -> Iterator[BinaryIO]:
    """Open a regular file for reading. Raises OSError, also for a pipe or a device, which may have no end."""
    with open(path, "rb", buffering, opener=without_waiting) as file:
        if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
            raise OSError(errno.EINVAL, "not a regular file")
        yield file


def read_whole(path: Path, largest: int) -> bytes:
    """The bytes of a regular file. Raises OSError, also if there are more than `largest`: then it reads none."""
    with open_regular(path) as file:
        size = os.fstat(file.fileno()).st_size
        if size > largest:
            raise OSError(errno.EFBIG, f"{size} bytes, at most {largest} are read")
        data = file.read(size + 1)  # `read` reserves as much memory as it is asked for
        return data if len(data) <= size else data + file.read(largest - size)


def lines(path: Path, longest: int) -> Iterator[bytes]:
    """The lines of a regular file with their line ends. Raises OSError, also for a line longer than `longest` bytes."""
    with open_regular(path) as file:
        for number, line in enumerate(iter(lambda: file.readline(longest + 1), b""), start=1):
            if len(line) > longest:
                raise OSError(errno.EFBIG, f"line {number} is longer than {longest} bytes")
            yield line


def is_folder(path: Path) -> bool:
    """Whether this is a folder itself, and not a link to one."""
    return is_dir(path) and not path.is_symlink()


def files_in(path: Path) -> Iterator[Path]:
    """The files and links below a folder, sorted. Of a file or a link, only that path. Raises OSError."""
    if is_folder(path):
        for child in sorted(path.iterdir()):
            yield from files_in(child)
    elif os.path.lexists(path):
        yield path


def remove_empty_folders(path: Path) -> None:
    """Delete the folders at and below a path that hold no file."""
    if is_folder(path):
        with suppress(OSError):  # something else is in it, and stays
            for child in path.iterdir():
                remove_empty_folders(child)
            path.rmdir()


@contextlib.contextmanager
def os_errors(kind: type[QuorateError], what: str | Path, *, hint: str = "") -> Iterator[None]:
    """Turn OSError into one of Quorate's errors. what: begins the message, and the system's reason follows."""
    try:
        yield
    except OSError as e:
        raise kind(f"{what}: {e.strerror or e}", hint=hint) from e


store_errors = partial(os_errors, StoreError)
"""Turn OSError into StoreError. Its argument names the store in the message."""
