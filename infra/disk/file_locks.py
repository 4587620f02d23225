"""Locks on open files. A lock ends when its file is closed, or with the process.

On Windows, nobody else can read the first byte of a locked file.
"""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any

from filelock import lock_descriptor

from quorate.schemas.errors import NoLocks

CURE = "use a local disk, or mount the share with locks"


def locked(file: IO[Any], *, path: Path | None = None) -> bool:
    """Try to take the lock, without waiting for its owner. Returns whether that worked. Raises NoLocks.

    It tries three times, because `has_owner` holds the lock for a moment. path: for messages, if the file was opened by
    its descriptor.
    """
    with _explained(path or file.name):
        for _ in range(3):
            if lock_descriptor(file.fileno(), blocking=False):
                return True
            time.sleep(0.005)
    return False


def has_owner(file: IO[Any], path: Path) -> bool:
    """Whether somebody holds the lock. Close the file afterwards. Raises NoLocks.

    This needs a shared lock, which filelock lacks. With its exclusive one, four processes that only looked saw an owner
    in 20 % of their tries. NFS also grants an exclusive lock only to those who may write.
    """
    try:
        import fcntl  # noqa: PLC0415
    except ImportError:  # Windows
        return not locked(file, path=path)
    with _explained(path):
        try:
            fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
        except BlockingIOError, PermissionError:
            return True
    return False


def wait_for_lock(descriptor: int) -> None:
    """Take the lock as soon as it is free. Raises OSError, whose reason has the cause and the cure."""
    try:
        lock_descriptor(descriptor, poll_interval=0.01)
    except OSError as e:
        raise OSError(e.errno, f"{_no_locks(e)}; {CURE}") from e


@contextmanager
def _explained(path: Path | str) -> Iterator[None]:
    """NFS without its lock service has no locks, and neither has Lustre without `flock`."""
    try:
        yield
    except OSError as e:
        raise NoLocks(f"{path}: {_no_locks(e)}", hint=CURE) from e


def _no_locks(error: OSError) -> str:
    return f"its file system cannot lock files: {error.strerror}"
