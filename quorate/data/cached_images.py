"""Keeps images that have no file of their own in the cache, named after their content."""

from pathlib import Path

from quorate.infra.disk.file_status import exists
from quorate.infra.disk.files import os_errors, write_whole
from quorate.pixels.decoding import SUFFIXES
from quorate.schemas.base import digest
from quorate.schemas.errors import DataError


def cached_image(data: bytes, folder: Path, suffix: str, prefix: str = "") -> Path:
    """The file with these bytes below the folder, which is written if it is missing. Raises DataError."""
    name = digest(data)
    path = folder / name[:2] / f"{prefix}{name}{suffix.lower() if suffix.lower() in SUFFIXES else '.png'}"
    with os_errors(DataError, f"cannot write an image to {folder}"):
        if not exists(path):
            path.parent.mkdir(parents=True, exist_ok=True)
            write_whole(path, data)
    return path
