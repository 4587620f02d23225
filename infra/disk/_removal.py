"""Deletes files and folders without following a link out of them."""

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path

from quorate.infra.disk.file_status import is_dir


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
