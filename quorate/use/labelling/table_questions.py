"""Asks the reader of all tables which images the rows of the table mean, and which of their labels are taken back."""

from collections import Counter
from collections.abc import Container, Iterator, Mapping
from dataclasses import dataclass
from typing import NamedTuple

from quorate.data.reading import doubts
from quorate.data.reading.fields import MAIN, Column
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.stored_hashes import HASH_COLUMN
from quorate.data.reading.tables import Join, TableFile, TableRow, plain, raise_row_errors
from quorate.discovery.options import asking
from quorate.discovery.propose.bare_names import Names, are_plain
from quorate.infra.formats.tables import Table
from quorate.schemas.names import reading
from quorate.use.labelling.events import Row
from quorate.use.labelling.listing import Listing, PathCells


@dataclass(frozen=True, eq=False)
class _SomeRows(TableFile):
    """places: of the rows that count, from 0."""

    places: Container[int] = ()

    def rows(self) -> Iterator[TableRow]:
        """Those rows."""
        return (row for row in super().rows() if row.number - 1 in self.places)


class Dropped(NamedTuple):
    """labels: the places of the rows whose labels do not count. cells: for some rows, the columns that cancel."""

    labels: set[int]
    cells: dict[int, list[int]]


class TableQuestions:
    """Methods raise DataError, also with a question. columns: their places by role. rows: by their places."""

    def __init__(self, text: Table, columns: Mapping[str, int], rows: Mapping[int, Row], listing: Listing) -> None:
        header = next((cells for _, cells in text.rows(text.top)), [])
        self._text = text
        self._header = ["" if plain(title) == HASH_COLUMN else title for title in header]  # else all files are read
        self._titles = {role: header[place] for role, place in columns.items() if place < len(header)}
        self._rows = rows
        self._listing = listing
        self._choices = listing.files.choices
        self._join = Join(key=(self._titles["path"],), any_extension=self._choices.match == "name")

    @asking()
    def paths(self) -> dict[int, str]:
        """Return the whole path for each row without a hash that names its image in another way, such as an id."""
        cells = PathCells(self._listing, self._text.file.parent)
        unhashed = {place for place, row in self._rows.items() if not row.picture.sha256}
        if not (vague := {place for place in unhashed if cells.image(self._rows[place].picture.path) is None}):
            return {}
        exact = {place for place, row in self._rows.items() if cells.exact(row.picture.path) is not None}
        index = ImageIndex(self._listing.folder, {name: {} for name in self._listing.names})
        written = Names(self._text.file, {}, [self._rows[place].picture.path for place in unhashed])
        matching = self._choices.match or ("bare" if are_plain([written], index) else "ask")
        table = JoinedTable(self._join, index, "main", matching=matching)
        table.add([self._file(vague | exact)])
        raise_row_errors([(row, error) for row, error in table.errors if row.number - 1 in vague])
        names = {row.number - 1: name for name, rows in table.rows.items() if name in index.images for row in rows}
        return {place: cells.cell_for(names[place]) for place in vague & names.keys()}

    @asking()
    def dropped(self) -> Dropped:
        """Return what the user leaves out: rows that another column cancels, and classes such as `NA`."""
        cells = self._cancelling_cells()
        rows = {place: row.entry for place, row in self._rows.items() if row.entry.label and place not in cells}
        given = {entry.label for entry in rows.values() if entry.selection}
        counts = Counter(entry.label for entry in rows.values())
        found = [own for own in doubts.about_classes(counts, are_several=False) if own.name not in given]
        classes = {own.name for own in doubts.dropped(found, self._choices.keep, self._choices.drop)}
        return Dropped({*cells, *(place for place, entry in rows.items() if entry.label in classes)}, cells)

    def _cancelling_cells(self) -> dict[int, list[int]]:
        """Also those of rows without a label, because they would cancel a new answer."""
        file = self._file(self._rows)
        if not (titles := file.unused_columns(self._titles.values())):
            return {}
        self._settle_rows(file)
        unwanted = set(map(reading, self._choices.drop))
        found = {
            row.number - 1: [
                file.columns[plain(own)] for own in titles if reading(f"{own}={row.cell(plain(own))}") in unwanted
            ]
            for row in (file.rows() if unwanted else ())
        }
        return {place: columns for place, columns in found.items() if columns}

    def _settle_rows(self, file: TableFile) -> None:
        table = JoinedTable(self._join, ImageIndex(self._listing.folder, {}), "main", matching="path").add([file])
        roles = {"class" if role == "label" else role: (Column(MAIN, own),) for role, own in self._titles.items()}
        keep, drop = self._choices.keep, self._choices.drop
        recipe = Recipe(self._text.file, tables={MAIN: self._join}, roles=roles, keep=keep, drop=drop)
        doubts.settle_rows({MAIN: table}, recipe, list(table.rows))

    def _file(self, places: Container[int]) -> TableFile:
        return _SomeRows(self._text, {}, self._header, has_header=True, places=places)
