"""A disk of a test's own, which it can fill."""

import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest


@contextmanager
def small_disk(place: Path, size: str) -> Iterator[None]:
    """Mount one on a folder, or skip the test."""
    if os.geteuid() != 0:
        pytest.skip("only root mounts a disk of its own")
    mounted = subprocess.run(
        ["mount", "-t", "tmpfs", "-o", f"size={size}", "none", place], capture_output=True, check=False
    )
    if mounted.returncode:
        pytest.skip(f"mounting is not allowed here: {mounted.stderr.decode().strip()}")
    try:
        yield
    finally:
        subprocess.run(["umount", place], check=True)


def fill(place: Path) -> Path:
    """Leave not a byte free. Returns the file that takes the room."""
    with (place / "filling").open("wb", buffering=0) as f, pytest.raises(OSError, match="No space"):
        while f.write(b"x" * 512):
            pass
    return place / "filling"
