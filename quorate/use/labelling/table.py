"""The table of labels in memory. It keeps the titles, the separator and all other cells of a user's table."""

import csv
import io
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple, Self

from quorate.data.reading.cells import NO_LABEL
from quorate.data.reading.stored_hashes import HASH_COLUMN, REVISION_COLUMN, SIZE_COLUMN
from quorate.data.reading.tables import is_group_name, plain
from quorate.data.selection import SELECTION_COLUMN, WORDS
from quorate.discovery.propose.columns import PERSON, ROLE_NAMES, Columns
from quorate.discovery.propose.sheets import read_sheet
from quorate.infra.formats.safe_csv import BYTE_ORDER_MARK, kept_as_text, without_marks
from quorate.infra.formats.tables import Table, open_table
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import DataError
from quorate.schemas.names import normalise_name
from quorate.schemas.validation_errors import shorten
from quorate.use.labelling.events import Entry, Picture, Row
from quorate.use.labelling.listing import Listing, PathCells
from quorate.use.labelling.table_questions import TableQuestions

ROLES = ("group", "owner", "domain", "split")
"""What else a table may say about an image."""


_OWN = (SELECTION_COLUMN, HASH_COLUMN, SIZE_COLUMN, REVISION_COLUMN)
_HASH = re.compile("(?:[0-9a-f]{64})?")
_ELSEWHERE = advise("name a new table with {}", Flag("to", "FILE.csv"))

Cells = tuple[str, ...]


class Line(NamedTuple):
    """What a row of the file says. revision: its cell in REVISION_COLUMN."""

    row: Row
    revision: str


@dataclass(frozen=True)
class Text:
    """The rows of a table at one moment. has_mark: the file began with a byte-order mark."""

    rows: Sequence[Cells | None]
    separator: str = ","
    line_end: str = "\n"
    has_mark: bool = False

    def encoded(self) -> bytes:
        """Return the file in UTF-8. It gets a byte-order mark if Excel needs one."""
        out = io.StringIO()
        writer = csv.writer(out, delimiter=self.separator, lineterminator=self.line_end)
        writer.writerows(row for row in self.rows if row is not None)
        text = out.getvalue()
        return (BYTE_ORDER_MARK * (self.has_mark or not text.isascii()) + text).encode()


class LabelTable:
    """A table as it was read, and what it looks like with the rows of the log. Raises DataError.

    top: the place of the header among the rows. columns: by role. lines: the rows with a path, by their places.
    is_adopted: it had no column `selection` yet. unfinished: the place of a last row that lacks cells and its end.
    """

    def __init__(self, file: Path, text: Text, top: int, columns: Mapping[str, int], *, is_ended: bool = True) -> None:
        self.file = file
        self.as_read = text
        self.columns = dict(columns)
        self.is_adopted = SELECTION_COLUMN not in columns
        self.has_hashes = HASH_COLUMN in columns
        self._rows = list(text.rows)
        self._top = top
        self._dropped: dict[int, list[str]] = {}
        self._roles = [role for role in ROLES if role in columns]
        self.unfinished = None if is_ended or not self._is_short(len(self._rows) - 1) else len(self._rows) - 1
        self.lines = {place: line for place in range(top + 1, len(self._rows)) if (line := self._line(place))}
        self._add_column(SELECTION_COLUMN, len(self._titles))
        self._group_place = len(self._titles)
        for role in _OWN:
            self._add_column(role, len(self._titles))

    @classmethod
    def new(cls, file: Path, listing: Listing, rows: Mapping[int, Mapping[str, str]], roles: Iterable[str]) -> Self:
        """Return a table that has no file yet. rows: the earlier label and the ROLES of some images. roles: further."""
        present = {*roles, *(role for values in rows.values() for role, value in values.items() if value)}
        header = ("path", "label", *(role for role in ROLES if role in present), SELECTION_COLUMN)
        cells = PathCells(listing, file.parent)
        body = [
            (cells.cell(image), *(kept_as_text(values.get(role, "")) for role in header[1:]))
            for image, values in rows.items()
        ]
        table = cls(file, Text([header, *body]), 0, {title: place for place, title in enumerate(header)})
        table._group_place = header.index("label") + 1
        return table

    @classmethod
    def read(cls, file: Path, listing: Listing) -> Self:
        """Return the table in a file, as a spreadsheet or another program may have saved it."""
        encoding = listing.files.choices.encoding
        titles = {"path": "path", "label": "label"}
        table = _open(file, {**titles, SELECTION_COLUMN: SELECTION_COLUMN}, encoding)
        has_rows = any(table.rows(table.top + 1))
        header = set(map(plain, _header(table)))
        if {*titles, *[SELECTION_COLUMN] * has_rows} <= header:
            titles |= _by_own_roles(_named_in(header, listing.files.choices.columns))
        else:
            titles = _discovered_titles(file, listing, _header(table))
            table = _open(file, titles, encoding)
        text = Text(_verbatim(table), table.separator, *_style(table))
        columns = _columns(table, titles)
        found = cls(file, text, table.top - 1, columns, is_ended=table.data.endswith((b"\n", b"\r")))
        rows = {place: line.row for place, line in found.lines.items() if place != found.unfinished or found.is_adopted}
        found._settle(TableQuestions(table, columns, rows, listing))
        return found

    def named(self, columns: Mapping[str, str | None]) -> dict[str, str]:
        """Return those of the user's columns that this table has. Others are of a table that it was copied from."""
        return _named_in(map(plain, self._titles), columns)

    def open_places(self) -> dict[str, int]:
        """Return the places of the rows without an entry, by their paths."""
        return {line.row.picture.path: place for place, line in self.lines.items() if not any(line.row.entry)}

    def remove(self, place: int) -> None:
        """Leave out a row."""
        self._rows[place] = None
        del self.lines[place]

    def fill_groups(self, groups: Mapping[int, str]) -> None:
        """Add the column of the groups, and fill its empty cells. groups: by the places of the rows."""
        self._add_column("group", self._group_place)
        for place, group in groups.items():
            self._rows[place] = self._changed(self._rows[place] or (), {}, [("group", group)])

    def showing(self, rows: Mapping[int, Row], places: Mapping[int, int], revision: str) -> Text:
        """Return the table with the rows of the log. places: of those that it has. Others fill an open row."""
        cells = [*self._rows]
        taken = set(places.values())
        free = {path: place for path, place in self.open_places().items() if place not in taken}
        for key, row in rows.items():
            place = places.get(key)
            if place is None and any(row.entry):
                place = free.pop(row.picture.path, None)
            if place is not None:
                cells[place] = self._shown(row, revision, self._cells_for(row, place), self.lines[place].row)
            elif any(row.entry):
                cells.append(self._shown(row, revision, (), Row(Picture(""))))
        return replace(self.as_read, rows=cells)

    @property
    def _titles(self) -> Cells:
        return self._rows[self._top] or ()

    def _settle(self, questions: TableQuestions) -> None:
        """Give the rows whole paths, and open those that the user drops. Their cells stay until they get an answer."""
        for place, path in questions.paths().items():
            row, revision = self.lines[place]
            self.lines[place] = Line(row._replace(picture=row.picture._replace(path=path)), revision)
        dropped = questions.dropped()
        for place in dropped.labels:
            row, revision = self.lines[place]
            self.lines[place] = Line(row._replace(entry=Entry()), revision)
            self._dropped[place] = [self._titles[own] for own in (self.columns["label"], *dropped.cells.get(place, ()))]

    def _cells_for(self, row: Row, place: int) -> Cells:
        """A new answer replaces a dropped label, and the cells that have cancelled it."""
        cells = self._rows[place] or ()
        if not (any(row.entry) and place in self._dropped):
            return cells
        return tuple(
            "" if title in self._dropped[place] else own for title, own in zip(self._titles, cells, strict=False)
        )

    def _shown(self, row: Row, revision: str, cells: Cells, before: Row) -> Cells | None:
        """A label keeps its spelling. A row that has lost its entry stays only if it says something else."""
        path, sha256, size = row.picture
        values = {HASH_COLUMN: sha256, SIZE_COLUMN: "" if size is None else str(size), REVISION_COLUMN: revision}
        values = values | {"path": path} if any(row.entry) else dict.fromkeys(values, "")
        values[SELECTION_COLUMN] = row.entry.selection
        if row.entry.label != before.entry.label:
            values["label"] = kept_as_text(row.entry.label)
        cells = self._changed(cells, values, row.others)
        is_empty = any(before.entry) and not any(row.entry) and sum(map(bool, cells)) == 1
        return None if is_empty else cells

    def _changed(self, cells: Cells, values: Mapping[str, str], defaults: Iterable[tuple[str, str]] = ()) -> Cells:
        row = [*cells, *[""] * (len(self._titles) - len(cells))]
        for role, value in defaults:
            if role in self.columns and not row[self.columns[role]].strip():
                row[self.columns[role]] = kept_as_text(value)
        for role, value in values.items():
            row[self.columns[role]] = value
        return tuple(row)

    def _is_short(self, place: int) -> bool:
        cells = self._rows[place] or ()
        revisions = {len(self._cell(own or (), REVISION_COLUMN)) for own in self._rows[self._top + 1 :]}
        revision = self._cell(cells, REVISION_COLUMN)
        is_cut = len(cells) < len(self._titles) or 0 < len(revision) < max(revisions, default=0)
        return place > self._top and is_cut and bool(self._cell(cells, "path"))

    def _line(self, place: int) -> Line | None:
        cells = self._rows[place] or ()
        if any(cell.strip() for cell in cells[len(self._titles) :]):
            hint = f"a cell that contains {self.as_read.separator!r} needs quotation marks"
            raise DataError(f"{self.file}: row {place + 1} has more cells than the header", hint=hint)
        if not (path := self._cell(cells, "path")) or "\0" in path:
            return None
        label = normalise_name(self._cell(cells, "label"))
        selection, sha256 = self._own_cells(place, cells)
        size = self._cell(cells, SIZE_COLUMN)
        picture = Picture(path, sha256, int(size) if size.isdecimal() and len(size) < 19 else None)
        others = tuple((role, without_marks(cell)) for role in self._roles if (cell := self._cell(cells, role)))
        row = Row(picture, Entry("" if label in NO_LABEL else label, selection), others)
        return Line(row, self._cell(cells, REVISION_COLUMN))

    def _own_cells(self, place: int, cells: Cells) -> tuple[str, str]:
        """The selection and the hash."""
        selection = self._cell(cells, SELECTION_COLUMN).lower()
        sha256 = self._cell(cells, HASH_COLUMN).lower()
        if selection not in ("", *WORDS):
            column = SELECTION_COLUMN
            cell = selection
            right = ", ".join(WORDS)
        elif not _HASH.fullmatch(sha256):
            column, cell, right = HASH_COLUMN, sha256, "the hash of the file"
        else:
            return selection, sha256
        if place == self.unfinished and REVISION_COLUMN in self.columns:
            return "", ""
        hint = f"it must be {right} or empty; rename the column if it is yours"
        raise DataError(f"{self.file}: row {place + 1}: {column} is {shorten(cell)!r}", hint=hint)

    def _cell(self, cells: Cells, role: str) -> str:
        column = self.columns.get(role, len(cells))
        return cells[column].strip() if column < len(cells) else ""

    def _add_column(self, role: str, place: int) -> None:
        if role in self.columns:
            return
        body = (cells and self._changed(cells, {}) for cells in self._rows[self._top + 1 :])
        self._rows[self._top + 1 :] = [cells and (*cells[:place], "", *cells[place:]) for cells in body]
        self._rows[self._top] = (*self._titles[:place], role, *self._titles[place:])
        self.columns = {own: old + (old >= place) for own, old in self.columns.items()} | {role: place}


def other_kind(source: Path, target: str, hint: str) -> DataError:
    """Return the refusal of data with captions, or with several labels per image."""
    kind = "captions" if target == "caption" else "several labels per image"
    return DataError(f"{source} has {kind}, but this command gives each image one class", hint=hint)


def _open(file: Path, titles: Mapping[str, str], encoding: str | None) -> Table:
    wanted = set(map(plain, titles.values()))
    table = open_table(file, lambda cells: len(wanted.intersection(map(plain, cells))), encoding)
    if table.formatting:
        raise DataError(f"{file} is a workbook", hint="save it as CSV")
    return table


def _header(table: Table) -> list[str]:
    return next((cells for _, cells in table.rows(table.top)), [])


def _named_in(header: Iterable[str], columns: Mapping[str, str | None]) -> dict[str, str]:
    titles = set(header)
    return {role: title for role, title in columns.items() if title and plain(title) in titles}


def _by_own_roles(titles: Mapping[str, str]) -> dict[str, str]:
    return {"owner" if role == "client" else role: title for role, title in titles.items()}


def _discovered_titles(file: Path, listing: Listing, header: Sequence[str]) -> dict[str, str]:
    """The titles of the columns by their roles, as `init` finds them."""
    choices = listing.files.choices
    sheet = read_sheet(file, listing.files.tables.all_images, choices.encoding, choices.columns.get("path"))
    if not (sheet and sheet.has_header):
        problem = "has no header" if sheet else f"names no image in {listing.folder}"
        raise DataError(f"{file} {problem}", hint=_ELSEWHERE)
    columns = Columns(sheet, choices.columns)
    if columns.labels and (question := columns.question()):
        raise question
    titles = _by_own_roles({role: sheet.header[place] for role, place in columns.roles.items()})
    if "labels" in titles and SELECTION_COLUMN in map(plain, sheet.header):  # a class has a comma
        titles["label"] = titles.pop("labels")
    if "caption" in titles or columns.has_several_labels:
        hint = advise("to do so anyway, add {} {}", Flag("exclude", file.name), Flag("to", "FILE.csv"))
        raise other_kind(file, "caption" if "caption" in titles else "labels", hint)
    if "label" not in titles:
        hint = advise("name it with {}, or {}", Flag("column", {"label": "NAME"}), _ELSEWHERE)
        raise DataError(f"{file}: which of the columns {shorten(', '.join(header))} has the classes?", hint=hint)
    return titles


def _columns(table: Table, titles: Mapping[str, str]) -> dict[str, int]:
    """The place of each role. A column of the ROLES counts by its title, however few values it has so far."""
    header = list(map(plain, _header(table)))
    if missing := [title for title in titles.values() if header.count(plain(title)) != 1]:
        raise DataError(f"{table.file}: its header must have {missing[0]!r} once, in a single row", hint=_ELSEWHERE)
    groups = sorted(filter(is_group_name, header), key=lambda title: not PERSON.search(title))
    fitting = {
        "group": groups,
        "owner": [title for title in header if ROLE_NAMES["client"].fullmatch(title)],
        "domain": [title for title in header if title == "domain"],
        "split": [title for title in header if ROLE_NAMES["split"].fullmatch(title)],
        **{role: [title for title in header if title == plain(role)] for role in _OWN},
    }
    columns = {role: header.index(plain(title)) for role, title in titles.items()}
    found = {role: header.index(own[0]) for role, own in fitting.items() if own}
    return {role: place for role, place in found.items() if place not in columns.values()} | columns


def _verbatim(table: Table) -> list[Cells]:
    """All rows, also empty ones, with the blanks at the end of their cells."""
    for _ in table.rows():  # names what is broken
        pass
    lines = io.StringIO(table.data.decode(), newline="")
    return list(map(tuple, csv.reader(lines, delimiter=table.separator, skipinitialspace=True)))


def _style(table: Table) -> tuple[str, bool]:
    """The line end, and whether there is a byte-order mark. That also overrules the `encoding` of an experiment."""
    return "\r\n" if b"\r" in table.data else "\n", table.is_recoded
