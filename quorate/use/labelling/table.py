"""The table of labels in memory. It keeps the titles, the separator and all other cells of a user's table."""

import csv
import io
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, Self

from quorate.data.findings import Finding, examples
from quorate.data.reading.cells import NO_LABEL
from quorate.data.reading.tables import is_group_name, plain
from quorate.data.selection import ACTIVE, RANDOM, SELECTION_COLUMN
from quorate.discovery.propose.columns import PERSON, ROLE_NAMES, Columns
from quorate.discovery.propose.sheets import read_sheet
from quorate.infra.formats.safe_csv import BYTE_ORDER_MARK, kept_as_text, without_marks
from quorate.infra.formats.tables import Table, open_table
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import DataError
from quorate.schemas.names import normalise_name
from quorate.schemas.validation_errors import shorten
from quorate.use.labelling.listing import Listing, PathCells

ROLES = ("group", "owner", "domain", "split")
"""What else a table may say about an image."""

_ELSEWHERE = advise("name a new table with {}", Flag("to", "FILE.csv"))

Row = tuple[str, ...]


class Entry(NamedTuple):
    """What the table says about an image. With a selection but no label, it was skipped. With neither, it is open."""

    label: str = ""
    selection: str = ""


@dataclass(frozen=True)
class Text:
    """The rows of a table at one moment. has_mark: the file began with a byte-order mark."""

    rows: Sequence[Row | None]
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
    """The rows of a table, and the images that they name. Raises DataError.

    top: the place of the header among the rows. columns: by role. entries: of the images that are not open.
    strangers: the path cells that name no image of the archive. is_adopted: it had no column `selection` yet.
    has_new_groups: it has groups that its file lacks.
    """

    def __init__(self, file: Path, listing: Listing, text: Text, top: int, columns: Mapping[str, int]) -> None:
        self.file = file
        self.columns = dict(columns)
        self.entries: dict[int, Entry] = {}
        self.strangers: list[str] = []
        self.is_adopted = SELECTION_COLUMN not in columns
        self.has_new_groups = False
        self._cells = PathCells(listing, file.parent)
        self._text = text
        self._rows = list(text.rows)
        self._top = top
        self._places: dict[int, int] = {}
        self._added: set[int] = set()
        for place in range(top + 1, len(self._rows)):
            self._read_row(place)
        self._add_column(SELECTION_COLUMN)

    @classmethod
    def new(cls, file: Path, listing: Listing, rows: Mapping[int, Mapping[str, str]], *, has_groups: bool) -> Self:
        """Return a table that has no file yet. rows: the earlier label and the ROLES of some images."""
        present = {role for values in rows.values() for role, value in values.items() if value}
        present |= {"group"} if has_groups else set()
        header = ("path", "label", *(role for role in ROLES if role in present), SELECTION_COLUMN)
        cells = PathCells(listing, file.parent)
        body = [
            (cells.cell(image), *(kept_as_text(values.get(role, "")) for role in header[1:]))
            for image, values in rows.items()
        ]
        return cls(file, listing, Text([header, *body]), 0, {title: place for place, title in enumerate(header)})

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
        return cls(file, listing, text, table.top - 1, _columns(table, titles))

    def named(self, columns: Mapping[str, str | None]) -> dict[str, str]:
        """Return those of the user's columns that this table has. Others are of a table that it was copied from."""
        return _named_in(map(plain, self._rows[self._top] or ()), columns)

    def values(self, role: str) -> dict[int, str]:
        """Return the filled cells of a column, by image."""
        cells = ((image, self._cell(place, role)) for image, place in self._places.items())
        return {image: without_marks(cell) for image, cell in cells if cell} if role in self.columns else {}

    def set(self, image: int, entry: Entry, others: Mapping[str, str]) -> None:
        """Change the row of an image, or add one. others: the values of its ROLES, for cells that are empty."""
        if any(entry):
            self.entries[image] = entry
        else:
            self.entries.pop(image, None)
        if image in self._added and not any(entry):
            self._added.remove(image)
            self._rows[self._places.pop(image)] = None
        elif any(entry) or image in self._places:
            place = self._place_of(image)
            self._write(place, {"label": kept_as_text(entry.label), SELECTION_COLUMN: entry.selection})
            self._fill(place, others)

    def fill_groups(self, cells: Sequence[str]) -> None:
        """Give each row without a group that of its image. The table gets the column if there are any."""
        if any(cells):
            self.has_new_groups = any(cells[image] for image in self._places.keys() - self.values("group").keys())
            self._add_column("group")
            for image, place in self._places.items():
                self._fill(place, {"group": cells[image]})

    def text(self) -> Text:
        """Return the present rows. Later changes do not affect them."""
        return Text(list(self._rows), self._text.separator, self._text.line_end, self._text.has_mark)

    def __len__(self) -> int:
        return len(self._rows)

    def findings(self) -> Iterator[Finding]:
        """Yield a warning if rows name no image."""
        if self.strangers:
            text = f"rows of {self.file.name} that name no image of the folder stay as they are"
            yield Finding("other rows", f"{text}: {examples(self.strangers)}")

    def _read_row(self, place: int) -> None:
        row = self._rows[place] or ()
        if any(cell.strip() for cell in row[len(self._rows[self._top] or ()) :]):
            hint = f"a cell that contains {self._text.separator!r} needs quotation marks"
            raise DataError(f"{self.file}: row {place + 1} has more cells than the header", hint=hint)
        if not (cell := self._cell(place, "path")):
            return
        entry = self._entry(place)
        image = self._cells.exact(cell)
        if image is None and len(images := self._cells.candidates(cell)) == 1:
            image = images[0]
            if entry.selection or cell.startswith("../"):  # the image or the table has moved
                self._write(place, {"path": self._cells.cell(image)})
        if image is None:
            self.strangers.append(cell)
        elif image not in self.entries:
            self._places[image] = place
            self.entries |= {image: entry} if any(entry) else {}

    def _entry(self, place: int) -> Entry:
        label = normalise_name(self._cell(place, "label"))
        selection = self._cell(place, SELECTION_COLUMN).lower()
        if selection not in ("", RANDOM, ACTIVE):
            message = f"{self.file}: row {place + 1}: {SELECTION_COLUMN} is {shorten(selection)!r}"
            raise DataError(message, hint=f"it must be {RANDOM}, {ACTIVE} or empty; rename the column if it is yours")
        return Entry("" if label in NO_LABEL else label, selection)

    def _cell(self, place: int, role: str) -> str:
        row = self._rows[place] or ()
        column = self.columns.get(role, len(row))
        return row[column].strip() if column < len(row) else ""

    def _place_of(self, image: int) -> int:
        if image not in self._places:
            self._places[image] = len(self._rows)
            self._added.add(image)
            self._rows.append(())
            self._write(self._places[image], {"path": self._cells.cell(image)})
        return self._places[image]

    def _fill(self, place: int, values: Mapping[str, str]) -> None:
        wanted = (role for role, value in values.items() if value and role in self.columns)
        if cells := {role: kept_as_text(values[role]) for role in wanted if not self._cell(place, role)}:
            self._write(place, cells)

    def _write(self, place: int, cells: Mapping[str, str]) -> None:
        row = list(self._rows[place] or ())
        row += [""] * (len(self._rows[self._top] or ()) - len(row))
        for role, cell in cells.items():
            row[self.columns[role]] = cell
        self._rows[place] = tuple(row)

    def _add_column(self, role: str) -> None:
        if role in self.columns:
            return
        header = self._rows[self._top] or ()
        self.columns[role] = len(header)
        self._rows[self._top] = (*header, role)
        for place in range(self._top + 1, len(self._rows)):
            if self._rows[place]:
                self._write(place, {})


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
        SELECTION_COLUMN: [title for title in header if title == SELECTION_COLUMN],
    }
    columns = {role: header.index(plain(title)) for role, title in titles.items()}
    found = {role: header.index(own[0]) for role, own in fitting.items() if own}
    return {role: place for role, place in found.items() if place not in columns.values()} | columns


def _verbatim(table: Table) -> list[Row]:
    """All rows, also empty ones, with the blanks at the end of their cells."""
    for _ in table.rows():  # names what is broken
        pass
    lines = io.StringIO(table.data.decode(), newline="")
    return list(map(tuple, csv.reader(lines, delimiter=table.separator, skipinitialspace=True)))


def _style(table: Table) -> tuple[str, bool]:
    """The line end, and whether there is a byte-order mark. That also overrules the `encoding` of an experiment."""
    return "\r\n" if b"\r" in table.data else "\n", table.is_recoded
