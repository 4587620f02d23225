"""Keeps the working copies of large owners, and what earlier runs have left, from piling up in memory.

glibc serves tensors of up to 32 MB from its heap, and seldom uses the gap that one leaves for the next of that size. A
few copies of an owner's features then take as much memory as a dozen.
"""

import ctypes
import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import psutil

MANY_IMAGES = 4096
"""An owner with more images is large. The copies of smaller ones are not worth the time that new pages take."""

M_TRIM_THRESHOLD, M_MMAP_THRESHOLD = -1, -3
"""Parameters of mallopt(3)."""

MIB = 2**20

GROWTH = 1.1
"""A process that has grown by less than this factor is left as it is, because a collection takes longer than a small
run."""


@contextmanager
def returning_freed_memory(images: int) -> Iterator[None]:
    """For an owner of many images, new blocks of 1 MiB or more go back to the system as soon as they are freed.

    Afterwards malloc works as after `tensors.keep_freed_memory`. Does nothing without glibc.
    """
    if images <= MANY_IMAGES:
        yield
        return
    mallopt = _of_glibc("mallopt")
    _of_glibc("malloc_trim")(0)  # in a simulation, the merge has left gaps
    mallopt(M_TRIM_THRESHOLD, 62 * MIB)
    mallopt(M_MMAP_THRESHOLD, MIB)
    try:
        yield
    finally:
        mallopt(M_MMAP_THRESHOLD, 31 * MIB)


class Leftovers:
    """What finished runs leave in a process.

    The parts of a run refer to one another, so only a full collection frees its backbone and its features. Python
    starts one after a number of new objects, whatever their size, and that takes many runs. glibc then keeps the freed
    pages, unless they are at the end of a heap.
    """

    def __init__(self) -> None:
        self._bytes = 0

    @contextmanager
    def released(self) -> Iterator[None]:
        """After a run, give them back to the system, unless the process has hardly grown since the last time."""
        self._bytes = min(self._bytes, _resident_bytes())  # the program may have freed memory of its own
        try:
            yield
        finally:
            if _resident_bytes() >= GROWTH * self._bytes:
                gc.collect()
                _of_glibc("malloc_trim")(0)
                self._bytes = _resident_bytes()


leftovers = Leftovers()


def _resident_bytes() -> int:
    return psutil.Process().memory_info().rss


def _of_glibc(name: str) -> Callable[..., object]:
    """A function of glibc. With another C library it does nothing."""
    return getattr(ctypes.CDLL(None) if sys.platform == "linux" else None, name, lambda *_: 0)
