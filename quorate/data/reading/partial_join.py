"""Joins a table to some of its images, such as those of one patient. The others often have the same file names."""

import os
import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import chain
from pathlib import Path

from quorate.data.reading.image_index import ImageIndex, shared_folders
from quorate.data.reading.join import JoinedTable, key_of
from quorate.data.reading.path_patterns import Fields
from quorate.data.reading.table_paths import TablePaths
from quorate.data.reading.table_scope import ImagesByKey
from quorate.data.reading.tables import Join, TableFile, TableRow
from quorate.schemas.names import reading


class PartialJoin(JoinedTable):
    """The join of training, without the rows of other images. images: absolute paths. folder: that of the table.

    is_loose: no row names a file exactly, so `Scan-7.jpg` also names `scan_007.png`. errors: the ambiguous rows.
    """

    def __init__(self, key: tuple[str, ...], images: Sequence[str], folder: Path) -> None:
        self._paths, self._given = TablePaths(folder), {_identity(path): path for path in images}
        self.index = ImageIndex(folder, {path: {} for path in self._given.values()})
        names = [os.path.basename(path) for path in self.index.images]
        super().__init__(Join(key=key, any_extension=True), self.index, "list", names, "lenient")
        self.is_loose = False

    def rows_of(self, image: str) -> Sequence[TableRow]:
        """The rows of one of the images."""
        return self.rows.get(self._given.get(_identity(image), image), ())

    def _check(self, row: TableRow, key: str) -> None:
        """Accept a broken row, because it may be about another image."""

    def _exists(self, key: str) -> bool:
        return bool(key) and "\0" not in key and os.path.isfile(self._paths.find(key))

    def _candidates(self, key: str, fields: Fields) -> Sequence[str]:
        """A path that exists means that file, even if it is none of the images."""
        if not self._exists(key):
            return super()._candidates(key, fields)
        path = str(self._paths.find(key))
        return [self._given.get(_identity(path), path)]

    def _single_images(
        self, file: TableFile, rows: Mapping[str, list[TableRow]], found: ImagesByKey
    ) -> Iterator[tuple[str, Sequence[str]]]:
        self.is_loose = not any(self._candidates(key, {}) for key in rows)
        if self.is_loose:
            taken = set(chain(*found.values()))
            found = {key: paths or self._by_words(key, taken) for key, paths in found.items()}
        return super()._single_images(file, rows, self._without_namesakes(found))

    def _by_words(self, key: str, taken: set[str]) -> list[str]:
        *folders, name = _names(key)
        paths = self._images_by_value.get(key_of(name), ()) if key_of(name) else ()
        return [path for path in paths if path not in taken and shared_folders(folders, path) == len(folders)]

    def _without_namesakes(self, found: ImagesByKey) -> ImagesByKey:
        """Drop the rows of missing folders: if `D:/ann/1.png` is `ann/1.png`, `D:/bob/2.png` is not `ann/2.png`.

        A foreign path starts with folders that its image lacks. It is missing if these lie in a known folder.
        """
        foreign, known = dict[str, tuple[str, ...]](), set[tuple[str, ...]]()
        for key in filter(found.get, found):
            folders = _names(key)[:-1]
            shared = len(folders) if self._exists(key) else shared_folders(folders, found[key][0])
            if shared < len(folders):
                foreign[key] = tuple(folders[: len(folders) - shared])
            if shared or not folders:
                known |= {tuple(folders[:end]) for end in range(len(folders) - shared, len(folders) + 1)}
        kept = {key: paths for key, paths in found.items() if key not in foreign}
        taken = set(chain(*kept.values()))
        names_repeat = len({_names(key)[-1] for key in found}) < len(found)
        for key, start in foreign.items():
            is_doubtful = names_repeat or not (start in known or _root_length(start))
            is_missing = is_doubtful and any(start[:end] in known for end in range(_root_length(start), len(start)))
            if not is_missing and len(found[key]) == 1 and found[key][0] not in taken:
                kept[key] = found[key]
                if start not in known:
                    self.doubts["rows by name alone"].append(key)
        return kept


def _names(key: str) -> list[str]:
    return [name for name in re.split(r"[/\\]+|\?d=", key) if name not in (".", "..")] or [""]


def _root_length(folders: Sequence[str]) -> int:
    """How many names say where an absolute path starts: 1 for `D:`, 2 for `/mnt`, and 0 for a relative path."""
    return int(folders[0].endswith(":")) if folders[0] else 2


def _identity(path: str) -> tuple[str, int]:
    """The same value for all paths of a file: through linked folders, and in another case on a Mac."""
    folder, name = os.path.split(path)
    return reading(os.path.join(os.path.realpath(folder), name)), os.lstat(path).st_ino if os.path.lexists(path) else 0
