"""Finds the files that the cells of a table name by their paths."""

import os
import unicodedata
from pathlib import Path

from quorate.infra.formats.safe_csv import without_marks


class TablePaths:
    """Finds the files that a table's paths mean on this machine. Opens none.

    Tables are written on one system and read on another: with backslashes, `~`, or ü as two characters. A path that
    exists as it is written is always taken so.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = str(folder)
        self._parents: dict[str, Path] = {}

    def find(self, text: str) -> Path:
        """The path of a file, without `.` and `..`, whether it exists or not."""
        if not text.isascii() or "\\" in text or text[0] == "~":
            text = self._local_spelling(text)
        parent, _, name = text.rpartition("/")
        if name in ("", ".", ".."):
            parent, name = text, ""
        folder = self._parents.get(parent)  # a known parent halves the time, which matters for a million paths
        if folder is None:
            path = os.path.join(self.folder, parent or ("/" if text.startswith("/") else ""))
            folder = self._parents[parent] = Path(_without_dots(path))
        return folder / name

    def _local_spelling(self, text: str) -> str:
        """The path as it is written if that exists, else without our marks, or as another system would write it."""
        unmarked = without_marks(text)
        slashed = os.path.expanduser(unmarked.replace("\\", "/"))
        spellings = [text, unmarked, *(unicodedata.normalize(form, slashed) for form in ("NFC", "NFD")), slashed]
        return next((s for s in dict.fromkeys(spellings) if os.path.lexists(os.path.join(self.folder, s))), slashed)


def _without_dots(folder: str) -> str:
    """A folder's path without `..`, which after a symbolic link leads elsewhere than the text says."""
    plain = os.path.normpath(folder)
    try:
        return plain if os.path.samefile(plain, folder) else os.path.realpath(folder)
    except OSError:
        return os.path.realpath(folder) if os.path.isdir(folder) else plain
