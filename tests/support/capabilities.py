"""Marks for tests that need what some systems lack, and a way to be without the rights of root."""

import os
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


def can_create(*names: str) -> bool:
    """Whether one temporary folder can hold all of these names."""
    with tempfile.TemporaryDirectory() as folder:
        try:
            for name in names:
                Path(folder, name).mkdir()
        except OSError:
            return False
    return True


HAS_PROC = os.path.exists("/proc/self")
needs_proc = pytest.mark.skipif(not HAS_PROC, reason="this system has no /proc")
needs_raw_names = pytest.mark.skipif(not can_create("\udcff"), reason="file names must be UTF-8 here")
needs_case = pytest.mark.skipif(not can_create("a", "A"), reason="this file system ignores case")


@contextmanager
def as_nobody() -> Iterator[None]:
    """Root may read everything, and tests may run as root: here it is somebody else."""
    if os.geteuid():
        yield
        return
    os.seteuid(65534)
    try:
        yield
    finally:
        os.seteuid(0)
