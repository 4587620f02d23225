"""Finds the group of an image to classify in a column of a table, with the join and the ids of training."""

import os
import re
from collections.abc import Iterable, Sequence
from contextlib import suppress
from pathlib import Path

from quorate.data.reading.cells import id_key, parse_cell
from quorate.data.reading.partial_join import PartialJoin
from quorate.data.reading.tables import Join, TableRow, open_by_columns, plain
from quorate.discovery.propose.sheets import PATH_NAMES, read_sheet
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading
from quorate.schemas.validation_errors import shorten, suggestion

_PATH_TITLE = re.compile(rf"({PATH_NAMES[0].pattern})[ _-]?(path|file|name|id)?")
"""Titles that stand in for `path`. The cells cannot decide as in `init`, because few rows may be of these images."""


class TableGroups:
    """The groups that a column gives some images. Raises DataError, also if two rows disagree about an image."""

    def __init__(self, file: Path, column: str, path_column: str, images: Iterable[Path], encoding: str | None) -> None:
        self._images, self._column = list(map(_absolute, images)), plain(column)
        self._file = open_by_columns(file, {}, Join(key=(path_column,), encoding=encoding), [[path_column], [column]])
        titles = [title for title in self._file.header if _PATH_TITLE.fullmatch(plain(title))]
        self.path_column = path_column = titles[0] if path_column == "path" and len(titles) == 1 else path_column
        for option, title in (("--path-column", path_column), ("--per", column)):
            if plain(title) not in self._file.columns:
                message = f"{file} has no column {shorten(title)!r} for {option}"
                raise DataError(message, hint=suggestion(title, self._file.header))
        try:
            self._read(path_column)
        except DataError:  # if names repeat, other cells may name their folders
            self._cells: dict[str, str] = {}
            with suppress(DataError):
                sheet = read_sheet(file, self.table.index, encoding, path_column)
                self._read(*(sheet.folders if sheet and sheet.folders else [column]), path_column)
            if not self._cells:
                raise
        self._names = {id_key(cell): cell for cell in reversed(self._cells.values())}

    def name(self, image: Path) -> str:
        """The group of an image, as the row of its first image spells it; empty if it has none."""
        return self._names.get(id_key(self._cells.get(_absolute(image), "")), "")

    def joined_ids(self) -> list[tuple[str, str]]:
        """Pairs of cells that are one group, although they differ in more than case, spaces and a `.0`."""
        pairs = dict.fromkeys((self._names[id_key(cell)], cell) for cell in self._cells.values())
        return [pair for pair in pairs if len({reading(cell.removesuffix(".0")) for cell in pair}) > 1]

    def _read(self, *key: str) -> None:
        self.table = PartialJoin(key, self._images, self._file.text.file.parent)
        self.table.add([self._file])
        for row, error in self.table.errors:
            if id_key(row.cell(self._column)):
                raise DataError(f"{row.at}{error.message}", hint="write its folders before the name")
        self._cells = {path: cell for path in self._images if (cell := self._cell(path, self.table.rows_of(path)))}

    def _cell(self, image: str, rows: Sequence[TableRow]) -> str:
        """The cell that names the group of an image. Raises DataError."""
        first = ""
        for row in rows:
            if id_key(cell := parse_cell("group", row.cell(self._column), row.at)):
                first = first or cell
                if id_key(cell) != id_key(first):
                    both = f"{shorten(cell)!r} here, and in {shorten(first)!r} above"
                    raise DataError(f"{row.at}{image} is in the group {both}", hint="correct one of the rows")
        return first


def _absolute(image: Path) -> str:
    return Path(os.path.abspath(image)).as_posix()
