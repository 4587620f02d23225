"""Finds the group of an image to classify in a column of a table."""

import os
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.infra.formats.tables import Table, open_table
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.data.reading.image_index import ImageIndex
from quorate.workers.data.reading.table_paths import TablePaths


class _Row(NamedTuple):
    """A row of a table. at: the beginning of an error message. name: what it calls its image. group: may be empty."""

    at: str
    name: str
    group: str


_Match = tuple[_Row, list[str]]
"""A row, and the images that it may mean."""


class TableGroups:
    """A column of a table, whose rows name images by path, name or id. It may have rows for other images.

    is_loose: no row names a file exactly, so rows name images by their words. Raises DataError, also if two rows put
    one image into different groups.
    """

    def __init__(self, file: Path, column: str, path_column: str, images: Iterable[Path], encoding: str | None) -> None:
        rows = list(_rows(file, path_column, column, encoding))
        paths = [Path(os.path.abspath(image)).as_posix() for image in images]
        matches = list(_exact_matches(rows, paths, file.parent))
        self.is_loose = not any(found for _, found in matches)
        cells = _cells_by_image(_loose_matches(rows, paths) if self.is_loose else matches)
        self._cells = {key: cells[key] for key in (_key(Path(path)) for path in paths) if key in cells}
        self._names = {value_of(cell): cell for cell in reversed(self._cells.values())}

    def name(self, image: Path) -> str:
        """The group of an image, as the row of its first image spells it; empty if it has none."""
        return self._names.get(value_of(self._cells.get(_key(image), "")), "")

    def joined_ids(self) -> list[tuple[str, str]]:
        """Pairs of cells that are one group, although they differ in more than case, spaces and a `.0`."""
        pairs = dict.fromkeys((self._names[value_of(cell)], cell) for cell in self._cells.values())
        return [pair for pair in pairs if len({reading(cell.removesuffix(".0")) for cell in pair}) > 1]


def _exact_matches(rows: Iterable[_Row], images: Sequence[str], folder: Path) -> Iterator[_Match]:
    index, paths = ImageIndex(Path(), {image: {} for image in images}), TablePaths(folder)
    spellings = {reading(image): image for image in images} | {image: image for image in images}
    for row in rows:
        if os.path.isfile(path := paths.find(row.name)):
            yield row, [_as_given(path, spellings)]
        else:
            yield row, _in_folders_of(row, index.candidates(row.name, {}))


def _as_given(path: Path, spellings: Mapping[str, str]) -> str:
    """The path as the images spell it. A Mac also finds a file by another case or Unicode form of its name."""
    text = Path(os.path.abspath(path)).as_posix()
    given = spellings.get(text) or spellings.get(reading(text), text)
    return given if given != text and os.path.isfile(given) and path.samefile(given) else str(path)


def _loose_matches(rows: Iterable[_Row], images: Iterable[str]) -> list[_Match]:
    """Rows name images as in a table of `groups`: `Scan-7.jpg` stands for `scan_007.png`."""
    by_words = defaultdict(list)
    for image in images:
        by_words[_words_of_name(image)].append(image)
    return [(row, _in_folders_of(row, by_words.get(_words_of_name(row.name), []))) for row in rows]


def _words_of_name(path: str) -> str:
    name = re.split(r"[/\\]", path)[-1]
    return words(stem(name)) or name


def _cells_by_image(matches: Iterable[_Match]) -> dict[str, str]:
    """The cell that names the group of each image. Raises DataError."""
    cells = dict[str, str]()
    for row, found in matches:
        if found and value_of(row.group):
            _assign(cells, _only_image(row, found), row)
    return cells


def _assign(cells: dict[str, str], image: str, row: _Row) -> None:
    earlier = cells.setdefault(image, row.group)
    if value_of(earlier) != value_of(row.group):
        both = f"{shorten(row.group)!r} here, and in {shorten(earlier)!r} above"
        raise DataError(f"{row.at}{image} is in the group {both}", hint="correct one of the rows")


def _only_image(row: _Row, found: Sequence[str]) -> str:
    if len(found) > 1:
        message = f"{row.at}{shorten(row.name)!r} may mean {found[0]} or {found[1]}"
        raise DataError(message, hint="write its folders before the name")
    return _key(Path(found[0]))


def _in_folders_of(row: _Row, candidates: Sequence[str]) -> list[str]:
    """The candidates that lie in all folders of the row's name. Other patients' files often have the same names."""
    folders = [reading(folder) for folder in re.split(r"[/\\]", row.name)[:-1] if folder not in ("", ".", "..")]
    ending = "/".join(["", *folders, ""])
    return [path for path in candidates if _folders_of(path).endswith(ending)]


def _folders_of(path: str) -> str:
    return "".join(f"{reading(folder)}/" for folder in path.split("/")[:-1])


def _key(image: Path) -> str:
    """One spelling for all paths of a file. Its own name stays, even if it is a link."""
    return Path(os.path.realpath(image.parent), image.name).as_posix()


def _rows(file: Path, path_column: str, column: str, encoding: str | None) -> Iterable[_Row]:
    """The rows that have an image."""
    wanted = {plain(path_column), plain(column)}
    table = open_table(file, lambda cells: len(wanted & column_indices(cells).keys()), encoding, enough=len(wanted))
    places = _place(table, path_column, "--path-column"), _place(table, column, "--per")
    for number, cells in table.rows(table.top + 1):
        at = f"{file}: row {number}: "
        name, group = ("".join(cells[i : i + 1]) for i in places)
        if name and (group := parse_cell("group", group, at)):
            yield _Row(at, parse_cell("path", name, at), group)
        elif name and name.isprintable():
            yield _Row(at, name, "")


def _place(table: Table, name: str, option: str) -> int:
    header = next((cells for _, cells in table.rows(table.top)), [])
    if (place := column_indices(header).get(plain(name))) is None:
        raise DataError(f"{table.file} has no column {shorten(name)!r} for {option}", hint=suggestion(name, header))
    return place
