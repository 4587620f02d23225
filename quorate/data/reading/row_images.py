"""Says which image a row of a table means: by its path, by a stored hash, or by a name that the user lets count."""

import os
import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from itertools import chain
from pathlib import Path
from typing import Literal

from quorate.data.reading.file_tree import list_files
from quorate.data.reading.image_index import ImageIndex, shared_folders
from quorate.data.reading.name_words import stem
from quorate.data.reading.stored_hashes import Content, Stored, follow
from quorate.data.reading.table_paths import TablePaths
from quorate.data.reading.table_scope import ImagesByKey

Match = Literal["path", "name"]
"""The user's choice. With `path`, a row whose path leads to no image is missing. With `name`, it is searched for."""

Matching = Match | Literal["ask", "bare", "warn", "lenient"]
"""`ask` takes paths, but stops if names would find more. `warn` takes names, but reports a path that leads elsewhere.

`bare` takes bare names, but stops at one that fits several images, and if any other cell needs a search.
`lenient` takes any name, and ignores formats and hashes.
"""

_SHA256 = re.compile(r"[0-9a-f]{64}")
_ABSOLUTE = re.compile(r"[/\\~]|[a-zA-Z]+:")


class ByPath:
    """The images that the cells of one table name by their paths, with or without the extension.

    All paths start at the table's folder, or all at the root. any_extension: `7.dcm` also names `7.png`.
    found: the images of each cell; two if it leads to one from each start.
    """

    def __init__(self, cells: Collection[str], folder: Path, index: ImageIndex, *, any_extension: bool = False) -> None:
        self._index = index
        self._root = os.path.join(os.path.abspath(index.root), "")
        starts = dict.fromkeys(map(os.path.abspath, (index.root, folder)))
        ways = {paths: self._images(cells, paths, any_extension) for paths in (TablePaths(Path(own)) for own in starts)}
        self._paths = max(ways, key=lambda paths: sum(map(bool, ways[paths].values())))
        self.found = ways.pop(self._paths)
        for other in ways.values():
            self.found |= {
                cell: sorted({*own, *other[cell]}) for cell, own in self.found.items() if own and other[cell]
            }

    def place(self, cell: str) -> str:
        """Where the file of a cell should be, from the root."""
        return self._place(cell, self._paths)

    def _images(self, cells: Collection[str], paths: TablePaths, any_extension: bool) -> dict[str, list[str]]:
        places = {cell: self._place(cell, paths) if cell and "\0" not in cell else "" for cell in cells}
        found = {cell: self._index.at(place) for cell, place in places.items()}
        if any_extension:
            taken = set(chain(*found.values()))
            converted = (cell for cell in cells if not (found[cell] or os.path.lexists(self._root + places[cell])))
            found |= {cell: sorted(set(self._index.at(stem(places[cell]))) - taken) for cell in converted}
        return found

    def _place(self, cell: str, paths: TablePaths) -> str:
        if cell in self._index.images and len(paths.folder) + 1 == len(self._root) and paths.folder in self._root:
            return cell  # the usual case of what follows
        return str(paths.find(cell)).removeprefix(self._root).replace(os.sep, "/")


def without_namesakes(found: ImagesByKey) -> dict[str, Sequence[str]]:
    """Drop the images that only share the name of a missing one.

    If `D:/x/ann/1.png` is `ann/1.png`, then `D:/x/bob/2.png` can only be `bob/2.png`, and not `ann/2.png`.
    """
    starts = {(cell, path): _foreign_start(cell, path) for cell, paths in found.items() for path in paths}
    known = {start for (cell, path), start in starts.items() if has_folders(cell) or path in (cell, _with(path, cell))}

    def is_elsewhere(start: tuple[str, ...]) -> bool:
        shortest = 1 if start and _ABSOLUTE.match(f"{start[0]}/") else 0
        return any(start[:end] in known for end in range(shortest, len(start)))

    return {cell: [path for path in paths if not is_elsewhere(starts[cell, path])] for cell, paths in found.items()}


def has_folders(cell: str) -> bool:
    """Whether a cell is a path, and not a bare name."""
    return "/" in cell or "\\" in cell


def _with(path: str, name: str) -> str:
    """A name with the extension of a path."""
    return name + os.path.splitext(path)[1]


def _foreign_start(cell: str, path: str) -> tuple[str, ...]:
    """The first folders of a cell, which the path of its image lacks."""
    folders = [name for name in re.split(r"[/\\]+|\?d=", cell)[:-1] if name != "."]
    return tuple(folders[: len(folders) - shared_folders(folders, path)])


def by_hash(rows: Mapping[int, tuple[str, str, str]], folder: Path, index: ImageIndex) -> dict[int, str]:
    """Return the absolute path of each row that has a stored hash; an empty text if no file has that content.

    rows: the cells with the path, the hash and the size. folder: that of the table.
    """
    paths = TablePaths(Path(os.path.abspath(folder)))
    stored = {
        number: Stored(paths.find(path), Content(sha256.lower(), int(size) if size.isdecimal() else None))
        for number, (path, sha256, size) in rows.items()
        if path and "\0" not in path and _SHA256.fullmatch(sha256.lower())
    }
    found = follow(stored, lambda: _archive([own.path for own in stored.values()], Path(paths.folder), index))
    return {number: str(found.get(number, "")) for number in stored}


def _archive(listed: Sequence[Path], folder: Path, index: ImageIndex) -> Iterator[Path]:
    """The images of the root. Without one, those in the table's folder, or else around the listed files."""
    if index.images:
        root = Path(os.path.abspath(index.root))
        return (root / path for path in index.images)
    around = Path(os.path.commonpath([path.parent for path in listed]))
    root = folder if around.is_relative_to(folder) or not os.path.isdir(around) else around
    return (root / path for path in list_files(root).images)
