"""Keeps the working copies of large owners from piling up in memory.

glibc serves tensors of up to 32 MB from its heap, and seldom uses the gap that one leaves for the next of that size. A
few copies of an owner's features then take as much memory as a dozen.
"""

import ctypes
import sys
from collections.abc import Iterator
from contextlib import contextmanager

MANY_IMAGES = 4096
"""An owner with more images is large. The copies of smaller ones are not worth the time that new pages take."""

M_TRIM_THRESHOLD, M_MMAP_THRESHOLD = -1, -3
"""Parameters of mallopt(3)."""

MIB = 2**20


@contextmanager
def returning_freed_memory(images: int) -> Iterator[None]:
    """For an owner of many images, new blocks of 1 MiB or more go back to the system as soon as they are freed.

    Afterwards malloc works as after `tensors.keep_freed_memory`. Does nothing without glibc.
    """
    libc = ctypes.CDLL(None) if images > MANY_IMAGES and sys.platform == "linux" else None
    mallopt = getattr(libc, "mallopt", lambda *_: 0)
    mallopt(M_MMAP_THRESHOLD, MIB)
    try:
        yield
    finally:
        mallopt(M_MMAP_THRESHOLD, 31 * MIB)
        mallopt(M_TRIM_THRESHOLD, 62 * MIB)
