"""Opens the tables of a recipe, and finds rows that are broken."""

import operator
import re
import unicodedata
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from itertools import islice
from pathlib import Path
from typing import Annotated, Literal, NamedTuple, Self

from pydantic import AfterValidator, BeforeValidator, Field, model_validator

from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import are_flags
from quorate.data.reading.formats import NamedTable, named_table
from quorate.data.reading.formats.captions import IMAGE, BrokenJson
from quorate.data.reading.group_rules import as_tuple
from quorate.data.reading.layouts import matching_files
from quorate.data.reading.path_patterns import Fields
from quorate.data.reading.row_images import Match
from quorate.infra.formats import json_tables
from quorate.infra.formats.tables import (
    ALL_SEPARATORS,
    SEPARATORS,
    WITH_SPACES,
    Fit,
    Table,
    open_table,
    with_joined_header,
)
from quorate.infra.formats.text_encoding import text_encoding
from quorate.schemas.base import Frozen
from quorate.schemas.collected_errors import ErrorCollector, raise_or_skip
from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten, suggestion

GROUP_NAME = re.compile(
    r"((anon|pseudo)(nym|ym)?(i[sz]ed|ous)?|deid(entified)?|hashed|unique|id(of)?(the)?|hospital(?=mrn))?"
    r"(patient|pat|pt|subject|subj|participant|person|mrn|medicalrecord|nhs(?=n)|pid|case|lesion|study|exam|accession"
    r"|video|clip|part|serial|specimen|slide|sample|lot|wafer|module)"
    r"(id|no|nr|nbr|num|number|uid|uuid|instanceuid|name|code|key|ref|reference|identifier|identification|mrn"
    r"|(medical)?record|hash(ed)?|(anon|pseudo)(nym|ym)?(i[sz]ed|ous)?){0,3}|group(id)?"
)
"""Names of columns that say which patient, part or video an image shows, without separators."""

NUMBERED_CAPTION = re.compile(r"((?:caption|sentence|description|text)[ _.-]?)\d+")

ANNOTATOR = "annotator"
"""The column in which Label Studio says who has labelled a row."""


class Join(Frozen):
    """key: the columns that say what a row is about. rows_from: instead, the rows are numbered from 0 or 1.

    matches: the field that has these keys or numbers; None if the last key names an image, and others its folders.
    skip_tables: the paths from the root of files that the pattern matches, but that are not read.
    any_extension: `7.dcm` also names `7.png`, unless another row does.
    match: whether a row may name its image by name alone. prefix: the start of each key, which `matches` lacks.
    """

    key: Annotated[tuple[str, ...], BeforeValidator(as_tuple)] = ()
    rows_from: Literal[0, 1] | None = None
    matches: str | None = None
    header: bool = True
    encoding: Annotated[str, AfterValidator(text_encoding)] | None = None
    skip_tables: tuple[str, ...] = Field(default=(), exclude_if=lambda names: not names)
    any_extension: bool = Field(default=False, exclude_if=lambda is_set: not is_set)
    match: Match | None = Field(default=None, exclude_if=operator.not_)
    prefix: str = Field(default="", exclude_if=operator.not_)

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


@dataclass(frozen=True, eq=False)
class TableFile:
    """An open table. fields: what the pattern matches in its path. header: `column1` and so on if it has none.

    has_spaced_labels: its lines are a path and a label, which may contain spaces.
    """

    text: Table
    fields: Fields
    header: Sequence[str]
    has_header: bool
    has_spaced_labels: bool = False
    most_rows: int | None = None

    @cached_property
    def columns(self) -> dict[str, int]:
        """The index of each column by its plain name and by its number."""
        groups = {plain(name): place for name, place in self.text.header.places.items()}
        return groups | column_indices(self.header, self.text.short_titles(self.header))

    @cached_property
    def series(self) -> dict[str, list[str]]:
        """The columns that a name such as `caption_*` stands for."""
        return caption_series(self.header)

    @cached_property
    def name(self) -> str:
        """What the pattern matches in its path, or else its own name."""
        return next(iter(self.fields.values()), self.text.file.stem)

    def rows(self) -> Iterator["TableRow"]:
        """The rows below the header. Raises DataError."""
        for number, cells in islice(self.text.rows(self.text.top + 1 if self.has_header else 1), self.most_rows):
            yield TableRow(self, number, [cells[0], " ".join(cells[1:])] if self.has_spaced_labels else cells)

    def unused_columns(self, used: Iterable[str]) -> list[str]:
        """The titles of all columns but these."""
        places = {self.columns.get(own) for name in map(plain, used) for own in self.series.get(name, [name])}
        return [title for place, title in enumerate(self.header) if title and place not in places]


class TableRow(NamedTuple):
    """A row with its number, as a spreadsheet counts."""

    table: TableFile
    number: int
    cells: Sequence[str]

    @property
    def at(self) -> str:
        """The beginning of a message about this row."""
        is_json = self.table.text.file.suffix.lower() in json_tables.SUFFIXES
        place = f"entry {self.number - 1}" if is_json else f"row {self.number}"
        return f"{self.table.text.file}: {place}: "

    def cell(self, column: str) -> str:
        """The cell in the column with this plain name; empty if there is none. No name gives the table's name."""
        if not column:
            return self.table.name
        place = self.table.columns.get(column, len(self.cells))
        return self.cells[place] if place < len(self.cells) else ""

    def wrong_width(self) -> DataError:
        """The error for too many or too few cells."""
        hint = f"a cell that contains {self.table.text.separator[0]!r} needs quotation marks"
        return DataError(f"{len(self.cells)} cells for {len(self.table.header)} columns", hint=hint)


RowErrors = list[tuple[TableRow, DataError]]
"""Rows, each with what is wrong with it."""


def raise_row_errors(errors: RowErrors) -> None:
    """Raise one DataError for all these rows, if there are any."""
    collector = ErrorCollector()
    for row, error in sorted(errors, key=lambda pair: (pair[0].table.text.file, pair[0].number)):
        with collector.collecting():
            raise_or_skip(DataError(f"{row.at}{error.message}", hint=error.hint))
    collector.raise_errors()


def table_files(pattern: Path, skipped: Sequence[str]) -> dict[Path, Fields]:
    """The tables that a pattern matches, but for those whose paths end in one of these ways. Raises DataError."""
    endings = tuple(f"/{name}" for name in skipped)
    if found := {file: own for file, own in matching_files(pattern).items() if not file.as_posix().endswith(endings)}:
        return found
    raise DataError(f"skip_tables leaves no table of {pattern}")


def open_by_columns(
    file: Path, fields: Fields, join: Join, wanted: Sequence[Sequence[str]], *, is_lenient: bool = False
) -> TableFile:
    """Open a table at the row that names most of some columns. wanted: the possible titles of each.

    Raises DataError.
    """
    names = {frozenset(map(plain, titles)) for titles in wanted}

    def fit(cells: Sequence[str]) -> int:
        if not join.header and join.key == ("column1",) and "\t" in cells[0]:  # cut at a comma within a caption
            return 0
        found = column_indices(cells if join.header else numbered(len(cells)))
        return sum(not titles.isdisjoint(found) for titles in names)

    text = _in_format(file, join, is_lenient=is_lenient) or _open(file, fit, join, WITH_SPACES)
    first = next((cells for _, cells in text.rows(text.top)), [])
    return TableFile(text, fields, first if join.header else numbered(len(first)), join.header)


def open_by_key(
    file: Path, fields: Fields, join: Join, is_known: Callable[[Sequence[str]], object], *, is_lenient: bool = False
) -> TableFile:
    """Open a table at the row that names its key. Raises DataError.

    is_known: says whether the cells of a key find an image. Without a header, that shows the right separator.
    """

    def fit(cells: Sequence[str]) -> int:
        columns = column_indices(cells if join.header else numbered(len(cells)))
        keys = [cells[columns[name]] for name in map(plain, join.key) if name in columns]
        has_key = len(keys) == len(join.key) and (join.header or is_known(keys))
        return 2 * bool(has_key) + (len(cells) > 1)

    separators = ALL_SEPARATORS if join.key else SEPARATORS
    text = _in_format(file, join, is_lenient=is_lenient) or _open(file, fit, join, separators)
    rows = (cells for _, cells in text.rows(text.top if join.header else 1))
    first = next(rows, [])
    widths = {len(first), *map(len, rows if text.separator == " " or not join.header else ())}
    if text.separator == " " and min(widths) == 2:
        header = [first[0], " ".join(first[1:])] if join.header else numbered(2)
        return TableFile(text, fields, header, join.header, has_spaced_labels=True)
    return TableFile(text, fields, first if join.header else numbered(max(widths)), join.header)


def _in_format(file: Path, join: Join, *, is_lenient: bool) -> NamedTable | None:
    """The table of a named format, unless the join asks for columns that only the plain file has."""
    may_fit = IMAGE in join.key or not (is_lenient or join.matches)
    try:
        table = named_table(file, join.encoding) if may_fit and join.header and join.key else None
    except BrokenJson:
        if IMAGE in join.key:
            raise
        return None
    return table if table and plain(table.export.image) == plain(join.key[-1]) else None


def _open(file: Path, fit: Fit, join: Join, separators: Sequence[str]) -> Table:
    table = open_table(file, fit, join.encoding, 2, separators)
    return with_joined_header(table, fit) if join.header else table


def check_column(tables: Sequence[TableFile], title: str) -> None:
    """Raise DataError unless one of the tables has this column, and none has it twice."""
    if not any(plain(title) in table.columns for table in tables):
        raise DataError(f"{tables[0].text.file} has no column {title!r}", hint=suggestion(title, tables[0].header))
    for table in tables:
        if list(map(plain, table.header)).count(plain(title)) > 1:
            raise DataError(f"{table.text.file}: column {title!r} is there twice")


def check_last_name(row: TableRow, names: Sequence[str], fewest: int = 1) -> None:
    """Raise DataError if a table seems to be cut off within a name.

    row: its last row. names: those in its last column. fewest: how many rows must have the longer name.
    """
    *others, last = names or [""]
    counts = Counter(others)
    longer = next((name for name, count in counts.items() if name.startswith(last) and count >= fewest), None)
    if last and longer and last not in counts:
        hint = f"if the file is complete, end the row with a line end; else the name may have been {shorten(longer)!r}"
        raise DataError(f"{row.at}the file ends in {shorten(last)!r}, which no other row has", hint=hint)


def numbered(width: int) -> list[str]:
    """The names of the columns of a table without a header."""
    return [f"column{number + 1}" for number in range(width)]


def plain(name: str) -> str:
    """A column name without differences that readers overlook: case, width and the number of spaces."""
    return " ".join(unicodedata.normalize("NFKC", name).casefold().split())


def column_indices(header: Sequence[str], short_titles: Sequence[str] = ()) -> dict[str, int]:
    """The index of each column by its name; and by its short title and its number from 1, unless they name another."""
    names = {plain(cell): i for titles in (short_titles, header) for i, cell in enumerate(titles)}
    series = {name: names[titles[0]] for name, titles in caption_series(header).items()}
    return {str(i + 1): i for i in range(len(header))} | series | names


def caption_series(header: Sequence[str]) -> dict[str, list[str]]:
    """The plain names of numbered columns such as `caption_1` and `caption_2`, by their common name `caption_*`."""
    matches = filter(None, map(NUMBERED_CAPTION.fullmatch, map(str.lower, header)))
    series = lists_by_key((f"{found[1]}*", plain(found[0])) for found in matches)
    # The first may lack its number.
    return {name: [*{name.rstrip(" _.-*")}.intersection(map(plain, header)), *own] for name, own in series.items()}


def is_group_name(name: str) -> bool:
    """Whether a column's name suggests that it says which patient, part or video an image shows."""
    return bool(GROUP_NAME.fullmatch(re.sub(r"[\W_]+", "", plain(name))))


def flag_columns(header: Sequence[str], rows: Sequence[Sequence[str]]) -> list[str]:
    """The named columns that have 0 or 1 in these rows."""
    return [name for i, name in enumerate(header) if name and are_flags("".join(row[i : i + 1]) for row in rows)]
