"""Joins a table to the images under a root. A row names an image, or a value of a field, such as a patient's folder."""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Annotated, Literal, NamedTuple, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from quorate.infra.formats.tables import ALL_SEPARATORS, SEPARATORS, open_table
from quorate.infra.formats.text_encoding import text_encoding
from quorate.schemas.base import Frozen
from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.data.reading.group_rules import as_tuple
from quorate.workers.data.reading.image_index import ImageIndex, shared_folders
from quorate.workers.data.reading.layouts import matching_files
from quorate.workers.data.reading.name_words import stem, words
from quorate.workers.data.reading.path_fields import PATH_FIELD
from quorate.workers.data.reading.path_patterns import Fields
from quorate.workers.data.reading.table_columns import column_indices, plain
from quorate.workers.data.reading.table_scope import ImagesByKey, lies_in_and_outside, of_own_folder, of_own_part


class Join(Frozen):
    """key: the columns that say what a row is about. rows_from: instead, the rows are numbered from 0 or 1.

    matches: the field that has these keys or numbers; None if the last key names an image, and others its folders.
    skip_tables: the paths from the root of files that the pattern matches, but that are not read.
    """

    key: Annotated[tuple[str, ...], BeforeValidator(as_tuple)] = ()
    rows_from: Literal[0, 1] | None = None
    matches: str | None = None
    header: bool = True
    encoding: Annotated[str, AfterValidator(text_encoding)] | None = None
    skip_tables: tuple[str, ...] = Field(default=(), exclude_if=lambda names: not names)

    @model_validator(mode="after")
    def _check_key(self) -> Self:
        if bool(self.key) == (self.rows_from is not None):
            raise ValueError("a table needs either `key` or `rows_from`")
        if not (self.matches or self.key):
            raise ValueError("`matches` must name the field that has these numbers")
        return self

    def files(self, root: Path, pattern: str) -> dict[Path, Fields]:
        """The tables that are read. Raises DataError."""
        skipped = {root / path for path in self.skip_tables}
        found = matching_files(root / pattern, reads_json=True)
        if found.keys() <= skipped:
            raise DataError(f"skip_tables leaves no table of {pattern}")
        return {file: fields for file, fields in found.items() if file not in skipped}

    def __str__(self) -> str:
        key = " with ".join(self.key) or f"the row's number from {self.rows_from}"
        return f"{key} is {self.matches}" if self.matches else f"{key} names the image"


class Row(NamedTuple):
    """columns: the index of each in its table. table: what the pattern's field says of that table, or else its name."""

    key: str
    cells: Sequence[str]
    columns: Mapping[str, int]
    table: str

    def cell(self, column: str) -> str:
        """The cell in the column with this plain name; empty if there is none."""
        place = self.columns.get(column, len(self.cells))
        return self.cells[place] if place < len(self.cells) else ""


def key_of(text: str) -> str:
    """A key without case, separators, leading zeros, and the folders and the extension of a file."""
    if (name := stem(text)) != text:
        return words(name.replace("\\", "/").rpartition("/")[2])
    return ("-" if text.startswith("-") else "") + words(text.removesuffix(".0"))


class JoinedTable:
    """The rows of each image of an index. Raises DataError.

    pattern: the table's path from the root, or a pattern for several. values: those of the field `join.matches`.
    ambiguous: the names in it that several images have, and whose rows are not used.
    elsewhere: the keys that only images have which it does not seem to be about.
    passed_over: the keys that images outside the folder of a single table have too.
    beyond: the keys whose rows count for images both in the table's folder and outside it.
    """

    def __init__(self, pattern: str, join: Join, index: ImageIndex, values: Sequence[str] = ()) -> None:
        self.pattern, self.join, self._index = pattern, join, index
        self.header: list[str] = []
        self.ambiguous: list[str] = []
        self.elsewhere: list[str] = []
        self.passed_over: list[str] = []
        self.beyond: list[str] = []
        self._twice: set[str] = set()
        self._columns: set[str] = set()
        self._images_by_key = defaultdict[str, list[str]](list)
        for path, value in zip(index.images, values, strict=False):
            self._images_by_key[key_of(value)].append(path)
        self._rows = defaultdict[str, list[Row]](list)
        for file, fields in join.files(index.root, pattern).items():
            self._add(file, fields)
        if not join.matches:
            self._rows.update({path: _closest(rows, path) for path, rows in self._rows.items() if len(rows) > 1})

    def cells(self, column: str = "") -> list[Collection[str]]:
        """For each image the different cells of its rows; without a column, their tables. Raises DataError."""
        if (name := plain(column)) and name not in self._columns:
            raise DataError(f"{self.pattern} has no column {column!r}", hint=suggestion(column, self.header))
        if name in self._twice:
            raise DataError(f"{self.pattern}: column {column!r} is there twice")
        rows = [self._rows.get(path, ()) for path in self._index.images]
        shared = {id(own): own for own in rows}  # the images of one key share their list
        cells = {i: {row.cell(name) if name else row.table for row in own} - {""} for i, own in shared.items()}
        return [cells[id(own)] for own in rows]

    def _add(self, file: Path, fields: Fields) -> None:
        rows = defaultdict[str, list[Row]](list)
        for row in self._read(file, next(iter(fields.values()), file.stem)):
            rows[row.key].append(row)
        images: ImagesByKey = {key: self._images(key) for key in rows}
        own = meant = images
        if not self.join.matches or PATH_FIELD.fullmatch(self.join.matches):
            own = of_own_folder(images, file, self._index.root, fields)
            meant = of_own_part(own, file, self._index.root, fields)
        for key, named in images.items():
            found = named if len(named) == 1 and has_folders(key) else own[key]
            paths = meant[key] if self.join.matches or len(found) > 1 else found
            if found and len(paths) != 1 and not self.join.matches:
                self.ambiguous.append(key)
                continue
            self.passed_over += [key] if 0 < len(own[key]) < len(named) and not fields else []
            self.beyond += [key] if lies_in_and_outside(paths, file, self._index.root) else []
            self.elsewhere += [key] if named and not paths else []
            for path in paths:
                self._rows[path] = [*self._rows[path], *rows[key]] if path in self._rows else rows[key]

    def _images(self, key: str) -> Sequence[str]:
        if not self.join.matches:
            return self._index.named(key) if key else ()
        return self._images_by_key.get(own, ()) if (own := key_of(key)) else ()

    def _read(self, file: Path, name: str) -> Iterator[Row]:
        join = self.join
        table = open_table(file, self._fit, join.encoding, 2, ALL_SEPARATORS if join.key else SEPARATORS)
        rows = list(table.rows(table.top if join.header else 1))
        if not rows:
            return
        if table.separator == " " and min(len(cells) for _, cells in rows) == 2:  # a label may have spaces
            rows = [(number, [cells[0], " ".join(cells[1:])]) for number, cells in rows]
        top, header = rows.pop(0) if join.header else (0, numbered(max(len(cells) for _, cells in rows)))
        columns = column_indices(header)
        if missing := next((key for key in join.key if plain(key) not in columns), None):
            raise DataError(f"{file} has no column {missing!r}", hint=suggestion(missing, header))
        self._twice |= {plain(title) for i, title in enumerate(header) if title and columns[plain(title)] != i}
        if not table.ended and plain(header[-1]) not in map(plain, join.key):
            _refuse_truncated(file, [cells[-1] for _, cells in rows])
        known = self._columns | self._twice
        self.header += [title for title in header if title and plain(title) not in known]
        self._columns |= columns.keys()
        keys = list(map(plain, join.key))
        for place, (number, cells) in enumerate(rows):
            if not keys and number != top + 1 + place:
                hint = "its rows count by their order, so delete that one or fill it in"
                raise DataError(f"{file}: row {top + 1 + place} is empty", hint=hint)
            if any(cells[len(header) :]):
                hint = f"a cell that contains {table.separator[0]!r} needs quotation marks"
                raise DataError(f"{file}: row {number}: {len(cells)} cells for {len(header)} columns", hint=hint)
            row = Row(str(place + (join.rows_from or 0)), cells, columns, name)
            yield row._replace(key=self._key(list(map(row.cell, keys)))) if keys else row

    def _key(self, cells: Sequence[str]) -> str:
        return self._index.completed(cells[-1], cells[:-1]) if cells[1:] and not self.join.matches else " ".join(cells)

    def _fit(self, cells: Sequence[str]) -> int:
        """The header has the key's name. Without one, the separator is right if the key finds an image."""
        columns = column_indices(cells if self.join.header else numbered(len(cells)))
        keys = [cells[columns[name]] for name in map(plain, self.join.key) if name in columns]
        fits = len(keys) == len(self.join.key) and (self.join.header or self._images(self._key(keys)))
        return 2 * bool(fits) + (len(cells) > 1)


def _refuse_truncated(file: Path, column: Sequence[str]) -> None:
    """Refuse a last word that no other row has, and that is the beginning of a word that several have."""
    *others, last = column or [""]
    counts = Counter(others)
    is_beginning = any(name.startswith(last) and count > 1 for name, count in counts.items())
    if last[-1:].isalpha() and last not in counts and is_beginning:
        hint = "if the file is complete, end the row with a line end"
        raise DataError(f"{file} ends in {shorten(last)!r}, which no other row has", hint=hint)


def numbered(width: int) -> list[str]:
    """The names of the columns of a table without a header."""
    return [f"column{number + 1}" for number in range(width)]


def has_folders(key: str) -> bool:
    """Whether a key is a path, and not a bare name."""
    return "/" in key or "\\" in key


def _closest(rows: list[Row], path: str) -> list[Row]:
    """The rows that have most of an image's folders. The others are about missing files with the same name."""
    shared = [shared_folders(row.key.replace("\\", "/").split("/")[:-1], path) for row in rows]
    most = max(shared)
    return [row for row, count in zip(rows, shared, strict=True) if count or not (most and has_folders(row.key))]
