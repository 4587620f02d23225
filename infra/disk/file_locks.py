"""A lock on an open file, on Linux, macOS and Windows. It ends with the process."""

import errno
import importlib
import os
import time
from pathlib import Path
from typing import IO, Any

from quorate.schemas.errors import NoLocks, StoreError

BEHIND = 2**30
"""The byte to lock on Windows. It is after the end of the file, because locked bytes cannot be read there."""

TAKEN = (errno.EAGAIN, errno.EACCES, errno.EDEADLK)
"""How systems say that a lock has an owner. NFS without its lock service and Lustre without `flock` say otherwise."""

CURE = "use a local disk, or mount the share with locks"


def locked(file: IO[Any], *, to_look: bool = False, path: Path | None = None) -> bool:
    """Try to take the lock, without waiting for its owner. Returns whether that worked. Raises StoreError.

    to_look: take a shared lock, only to see whether there is an owner. Such a lock is short, so this tries three times.
    path: for messages, if the file was opened by its descriptor.
    """
    for left in (2, 1, 0):
        try:
            _lock(file, to_look=to_look)
            return True
        except OSError as e:
            if e.errno not in TAKEN:
                raise NoLocks(f"{path or file.name}: {_no_locks(e)}", hint=CURE) from e
            time.sleep(0.005 if left else 0)
    return False


def wait_for_lock(descriptor: int) -> None:
    """Take the lock as soon as it is free. Not on Windows. Raises OSError, whose reason has the cause and the cure."""
    import fcntl  # noqa: PLC0415 (Windows has none)

    try:
        fcntl.flock(descriptor, fcntl.LOCK_EX)
    except OSError as e:
        raise OSError(e.errno, f"{_no_locks(e)}; {CURE}") from e


def _no_locks(error: OSError) -> str:
    return f"its file system cannot lock files: {error.strerror}"


def _lock(file: IO[Any], *, to_look: bool) -> None:
    try:
        fcntl: Any = importlib.import_module("fcntl")
    except ImportError:
        _lock_on_windows(file)
    else:
        fcntl.flock(file, (fcntl.LOCK_SH if to_look else fcntl.LOCK_EX) | fcntl.LOCK_NB)


def _lock_on_windows(file: IO[Any]) -> None:
    try:
        msvcrt: Any = importlib.import_module("msvcrt")
    except ImportError:
        raise StoreError(
            "this system has no file locks, which a run needs", hint="use Linux, macOS or Windows"
        ) from None
    os.lseek(file.fileno(), BEHIND, os.SEEK_SET)
    try:
        msvcrt.locking(file.fileno(), msvcrt.LK_NBLCK, 1)
    finally:
        os.lseek(file.fileno(), 0, os.SEEK_SET)
