"""Why a machine cannot write to its disk, and what its owner has to do.

A site whose ledger cannot be written sends no answer, not even a failure. Only one of these codes leaves it then, in a
heartbeat.
"""

import errno
import sqlite3
from enum import StrEnum

from quorate.schemas.causes import Cause, Reason


class DiskFault(StrEnum):
    """The codes are sent and stored, and `quorate site list` shows them as the state of a site."""

    FULL = "disk full"
    QUOTA = "quota used up"
    READ_ONLY = "disk read-only"
    FORBIDDEN = "folder not writable"
    FAILING = "disk failing"

    @property
    def words(self) -> str:
        """The fault for people."""
        return _WORDS[self][0]

    @property
    def cure(self) -> str:
        """What the machine's owner has to do."""
        return _WORDS[self][1]

    @property
    def reason(self) -> Reason:
        """Why a task was lost."""
        return Reason.of(self.value, self.words)


_WORDS = {
    DiskFault.FULL: ("its disk is full", "make room on the disk"),
    DiskFault.QUOTA: ("its disk quota is used up", "make room on the disk, or raise the quota"),
    DiskFault.READ_ONLY: ("its disk is read-only", "mount the disk for writing"),
    DiskFault.FORBIDDEN: ("it may not write to its private folder", "give the site's user that folder and its files"),
    DiskFault.FAILING: ("its disk cannot be read or written", "repair the disk, or mount it again"),
}

_BY_ERRNO = {
    errno.ENOSPC: DiskFault.FULL,
    errno.EDQUOT: DiskFault.QUOTA,
    errno.EFBIG: DiskFault.QUOTA,
    errno.EROFS: DiskFault.READ_ONLY,
    errno.EIO: DiskFault.FAILING,
    errno.ESTALE: DiskFault.FAILING,
}

SILENT_LOSSES = frozenset({Cause.WORKER_GONE, *DiskFault})
"""The codes of a task that a worker has begun and never answered."""


def fault_in(error: BaseException | None) -> DiskFault | None:
    """Return the fault that has led to an error, if any. A missing permission may be about one file, and is none."""
    if error is None:
        return None
    if isinstance(error, OSError) and error.errno in _BY_ERRNO:
        return _BY_ERRNO[error.errno]
    if getattr(error, "sqlite_errorcode", None) == sqlite3.SQLITE_FULL:
        return DiskFault.FULL
    return fault_in(error.__cause__ or error.__context__)
