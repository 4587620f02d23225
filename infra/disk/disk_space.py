"""Finds out whether a disk is full. It writes nothing."""

import shutil
from pathlib import Path

LEAST_BYTES = 4 * 10**6
LEAST_SHARE = 0.01
"""SeaweedFS and MinIO stop writing when less of a disk is free."""


def room_if_full(folder: Path, *, holds_store: bool = True) -> int | None:
    """The free bytes on the disk of a folder, if they are too few; else None, also if they are unknown.

    holds_store: whether one of these stores writes there. Any other writer can use a disk to its end.
    """
    try:
        usage = shutil.disk_usage(folder)
    except OSError:
        return None
    least = max(LEAST_BYTES, LEAST_SHARE * usage.total) if holds_store else LEAST_BYTES
    return usage.free if usage.total and usage.free < least else None
