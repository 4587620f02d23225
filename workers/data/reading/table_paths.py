"""Finds the files that the cells of a table mean: by their paths, or by their names under a root."""

import os
import unicodedata
from collections.abc import Sequence
from pathlib import Path

from quorate.infra.formats.safe_csv import without_marks
from quorate.workers.data.reading.image_index import ImageIndex
from quorate.workers.data.reading.other_sources import refuse_url
from quorate.workers.data.reading.path_patterns import Fields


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
        return next((s for s in spellings if os.path.lexists(os.path.join(self.folder, s))), slashed)


def _without_dots(folder: str) -> str:
    """A folder's path without `..`, which after a symbolic link leads elsewhere than the text says."""
    plain = os.path.normpath(folder)
    try:
        return plain if os.path.samefile(plain, folder) else os.path.realpath(folder)
    except OSError:
        return os.path.realpath(folder) if os.path.isdir(folder) else plain


class TableFiles:
    """Finds the images of one table. fields: what the table's own path says. index: the images under a root."""

    def __init__(self, table: Path, fields: Fields, index: ImageIndex | None) -> None:
        self.paths, self._fields, self._index = TablePaths(table.parent), fields, index

    def find(self, text: str, at: str, folders: Sequence[str] = ()) -> tuple[Path, Fields]:
        """The file that a cell means, whether it exists or not, and what paths say about it. Raises DataError."""
        text = self._index.completed(text, folders) if self._index and folders else text
        if self._index and (found := self._index.find(text, self._fields, at)):
            return self._index.files[found], {**self._index.images[found], **self._fields}
        if "://" in text:
            refuse_url(text, at)
        return self._index.root / text if self._index else self.paths.find(text), self._fields
