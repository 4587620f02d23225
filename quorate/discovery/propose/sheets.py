"""Opens a table of which nothing is known, and finds the column that names the images."""

import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import dropwhile, filterfalse, islice, takewhile
from pathlib import Path
from posixpath import dirname

from quorate.data.reading.document import Export, open_document
from quorate.data.reading.formats import named_table
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.name_words import stem, words
from quorate.data.reading.row_images import by_hash
from quorate.data.reading.stored_hashes import HASH_COLUMN, SIZE_COLUMN
from quorate.data.reading.tables import column_indices, plain
from quorate.infra.formats.tables import WITH_SPACES, Fit, Table, open_table, with_joined_header
from quorate.infra.formats.workbooks import SAVE_FORMULAS, UNSAVED
from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten, suggestion

PATH_NAMES = (re.compile("path|file|image|img|photo|picture"), re.compile("name|id"))
"""Words in the name of the column with the images, the likeliest first."""

SAMPLE = 200
"""Rows in which a column is tried as the one with the images."""

SAMPLED_NAMES = 300
"""Names with which a pattern or a join is tried."""

MOST_TRIED = 2000
"""Rows in which an image is looked for, if the first rows name none."""

EXAMPLES = 4

WIDE, MEASUREMENT = 20, re.compile(r"-?\d{1,4}\.\d{6,}(e[-+]?\d+)?")
"""A table of features has more columns, and such cells. Looking them all up as images would take minutes."""


@dataclass(frozen=True)
class Sheet:
    """A whole table. header: the columns' names, or their numbers. path: the index of the column with the images.

    rival: another column that fits just as well, but names other images.
    folders: the columns that tell images with one name apart. The column `path` then has their whole paths.
    has_other_extensions: some rows name an image as it was before a conversion, such as `7.dcm` for `7.png`.
    groups: by title, what stands above it in a header of several rows. export: what a named format has made of it.
    """

    file: Path
    header: Sequence[str]
    rows: Sequence[Sequence[str]]
    path: int = 0
    has_header: bool = True
    rival: int | None = None
    folders: tuple[str, ...] = ()
    has_other_extensions: bool = False
    encoding: str | None = None
    short_titles: Sequence[str] = ()
    groups: Mapping[str, str] = field(default_factory=dict)
    export: Export | None = None

    def values(self, column: int) -> list[str]:
        """The cells of a column."""
        return [row[column] if column < len(row) else "" for row in self.rows]

    def has_measurements(self, column: int) -> bool:
        """Whether this is a column of a table of features."""
        cells = [row[column] for row in self.rows[:SAMPLE] if column < len(row)]
        return len(self.header) > WIDE and 2 * sum(bool(MEASUREMENT.fullmatch(cell)) for cell in cells) > len(cells)

    def index_of(self, name: str) -> int:
        """The index of a column by its name or its number. Raises DataError."""
        indices = column_indices(self.header, self.short_titles)
        if plain(name) not in indices:
            raise DataError(f"{self.file}: no column {name!r}", hint=suggestion(name, self.header))
        return indices[plain(name)]

    def examples(self, column: int) -> str:
        """Some values of a column."""
        values = sorted(set(self.values(column)) - {""})
        more = ", ..." if len(values) > EXAMPLES else ""
        return ", ".join(shorten(value, 12) for value in values[:EXAMPLES]) + more


def read_sheet(file: Path, index: ImageIndex, encoding: str | None, path: str | None = None) -> Sheet | None:
    """A table, if one of its columns names images of the index. path: that column, if known. Raises DataError."""
    if sheet := _in_format(file, encoding, path) or _with_hashes(file, index, encoding, path):
        return _completed(sheet, index) if any(map(index.named, sheet.values(sheet.path))) else None
    return _by_content(file, index, encoding, path)


def _in_format(file: Path, encoding: str | None, path: str | None) -> Sheet | None:
    table = named_table(file, encoding)
    if table is None or plain(path or table.export.image) != plain(table.export.image):
        return None
    titles, *rows = [cells for _, cells in table.rows()] or [[table.export.image]]
    return Sheet(file, titles, rows, titles.index(table.export.image), encoding=encoding, export=table.export)


def _with_hashes(file: Path, index: ImageIndex, encoding: str | None, path: str | None) -> Sheet | None:
    """A table with stored hashes, whose rows then have the present paths. Raises DataError if all images are gone."""
    document = open_document(file, encoding)
    titles = list(map(plain, document.titles))
    path = path or next((title for title in titles if PATH_NAMES[0].search(title)), None)
    if not (document.table and path and HASH_COLUMN in titles):
        return None
    rows = [cells for _, cells in document.table.rows(document.table.top + 1)]
    sheet = Sheet(file, document.titles, rows, encoding=encoding)
    column = sheet.index_of(path)
    sizes = sheet.values(titles.index(SIZE_COLUMN)) if SIZE_COLUMN in titles else [""] * len(rows)
    cells = zip(sheet.values(column), sheet.values(titles.index(HASH_COLUMN)), sizes, strict=True)
    present = by_hash(dict(enumerate(cells)), file.parent, index)
    for number, own in present.items():
        rows[number][column] = own
    if rows and not any(sheet.values(column)):
        hint = "restore the images; if they were only converted, delete that column"
        raise DataError(f"{file}: no image under {index.root} has a hash of its column {HASH_COLUMN}", hint=hint)
    return replace(sheet, rows=[row for number, row in enumerate(rows) if present.get(number, True)], path=column)


def _by_content(file: Path, index: ImageIndex, encoding: str | None, path: str | None) -> Sheet | None:
    """A plain table. Its first row that names an image shows where the header ends."""

    def names_image(cells: Sequence[str]) -> int:
        """A name counts more than a number, which may be the end of `0,5` in a table with semicolons."""
        names = filterfalse(MEASUREMENT.fullmatch, cells) if len(cells) > WIDE else cells
        fits = (1 if cell.isdecimal() else 2 for cell in names if index.named(cell))
        return max(fits, default=0) if len(cells) > 1 else 0

    table = open_table(file, names_image, encoding, separators=WITH_SPACES)
    if not any(names_image(cells) for _, cells in islice(table.rows(table.top), 1)):
        table = _with_late_top(file, encoding, names_image)
    table, header = _header(_below_header(table, index), index)
    rows = [cells for _, cells in table.rows()]
    above = [cells for number, cells in takewhile(lambda row: row[0] < table.top, table.rows())]
    if len(rows) <= len(above) or len(first := rows[len(above)]) < 2:
        return None
    body = list(dropwhile(lambda cells: cells != header, rows))[1:] if header else rows
    titles = header or [str(i + 1) for i in range(len(first))]
    sheet = Sheet(file, titles, body, has_header=bool(header), encoding=encoding)
    sheet = replace(sheet, short_titles=table.short_titles(titles), groups=table.header.groups)
    columns = [sheet.index_of(path)] if path else _path_columns(sheet)
    scores = {column: _path_score(sheet, column, index) for column in columns}
    best = max(scores, key=scores.__getitem__)
    equals = (i for i in columns if i != best and titles[i] and scores[i] == scores[best])
    rival = next((i for i in equals if _images(sheet, i, index) != _images(sheet, best, index)), None)
    sheet = replace(sheet, path=best, rival=rival)
    if not scores[best][0] or lists_folders(sheet, index):
        return None
    return _completed(sheet, index)


def _completed(sheet: Sheet, index: ImageIndex) -> Sheet:
    are_converted = (index.named(cell) and cell in index.converted for cell in sheet.values(sheet.path))
    return _with_folders(replace(sheet, has_other_extensions=any(are_converted)), index)


def _header(table: Table, index: ImageIndex) -> tuple[Table, list[str] | None]:
    """The table with its titles in one row, and that row. Its top is the first row that names an image."""
    joined = with_joined_header(table, lambda _: 0)
    number, titles = max(joined.header.rows.items(), default=(table.top, []))
    first = next((cells for _, cells in table.rows(table.top)), [])
    if number < table.top and _is_as_wide(titles, first):
        return replace(joined, top=table.top), titles
    above = takewhile(lambda row: row[0] < table.top, table.rows())
    header = next((cells for _, cells in above if _is_as_wide(cells, first)), None)
    return table, None if header and _is_like_a_row(header, first, index) else header


def _path_columns(sheet: Sheet) -> list[int]:
    """The columns that may name images. pandas does not name its index, which may also just count the rows."""
    return [i for i, name in enumerate(sheet.header) if name or not "".join(sheet.values(i)).isdecimal()]


def unsaved_formulas(file: Path, rows: Iterable[Sequence[str]]) -> DataError | None:
    """The likely cause if a table seems to lack a column."""
    has_some = any(UNSAVED in cells for cells in rows)
    return DataError(f"{file}: its formulas have no saved values", hint=SAVE_FORMULAS) if has_some else None


def lists_folders(sheet: Sheet, index: ImageIndex) -> bool:
    """Whether each row is a folder of several images. Its numbers, such as ages, then name images only by chance."""
    if not "".join(sheet.values(sheet.path)).isdecimal() or 2 * len(sheet.rows) > len(index.images):
        return False
    folders = {words(name) for folder in set(map(dirname, index.images)) for name in folder.split("/")}
    return any(
        len(folders & set(map(words, sheet.values(i)))) > 0.7 * len(sheet.rows) for i in range(len(sheet.header))
    )


def _with_folders(sheet: Sheet, index: ImageIndex) -> Sheet:
    """If rows repeat a name that several folders have, other cells may name the folder: `train`, or a class."""
    counts = Counter(sheet.values(sheet.path))
    rows = [row for row in sheet.rows if len(row) >= len(sheet.header) and counts[row[sheet.path]] > 1]
    rows = [row for row in sample(rows, SAMPLE) if len(index.named(row[sheet.path])) > 1]

    def path_of(row: Sequence[str], columns: Sequence[int]) -> str:
        return index.completed(row[sheet.path], [row[i] for i in columns if i < len(row)])

    def is_mostly(found: Iterable[object]) -> bool:
        return sum(map(bool, found)) >= 0.9 * len(rows) > 0

    named = [i for i, name in enumerate(sheet.header) if name and i != sheet.path]
    columns = [i for i in named if is_mostly(index.named(path_of(row, [i])) for row in rows)]
    choices = [*([i] for i in columns), columns]
    columns = next((own for own in choices if is_mostly(path_of(row, own) in index.images for row in rows)), [])
    if not columns:
        return sheet
    whole = [[path_of(row, columns) if i == sheet.path else cell for i, cell in enumerate(row)] for row in sheet.rows]
    return replace(sheet, rows=whole, folders=tuple(sheet.header[i] for i in columns))


def _with_late_top(file: Path, encoding: str | None, fit: Fit) -> Table:
    """The table of a user who lacks the images of its first rows. Its separator is that of the widest row."""
    table = open_table(file, len, encoding)
    if all(len(cells) < 2 for _, cells in islice(table.rows(table.top), 1)):
        table = open_table(file, len, encoding, separators=WITH_SPACES)
    rows = list(table.rows())
    return replace(table, top=next((number for number, cells in sample(rows, MOST_TRIED) if fit(cells)), 1))


def _below_header(table: Table, index: ImageIndex) -> Table:
    """A header can seem to name an image, as `Cat` does beside `cat.jpg`. The rows name theirs in other columns."""
    rows = list(islice(table.rows(table.top), 2))
    places = [{i for i, cell in enumerate(cells) if index.named(cell)} for _, cells in rows]
    return replace(table, top=rows[1][0]) if len(rows) == 2 and places[1] and places[0].isdisjoint(places[1]) else table


def _is_like_a_row(cells: Sequence[str], row: Sequence[str], index: ImageIndex) -> bool:
    """Whether the cells name an image as the row does, and so are no header, although that image is missing."""
    pairs = ((cell, name) for cell, name in zip(cells, row, strict=False) if index.named(name))
    return any(stem(cell) != cell or shape(cell) == shape(name) for cell, name in pairs)


def shape(text: str) -> str:
    """What texts have in common that differ only in their numbers."""
    return re.sub(r"\d+", "0", text)


def _is_as_wide(cells: Sequence[str], row: Sequence[str]) -> bool:
    """Whether the cells could name the columns of the row, unlike a title. pandas does not name its index."""
    return sum(map(bool, cells)) >= max(2, sum(map(bool, row)) - 1)


def _path_score(sheet: Sheet, column: int, index: ImageIndex) -> tuple[float, bool, list[bool]]:
    """The share of cells that name another image each; whether they are more than numbers; how well the name fits."""
    images, cells = _images(sheet, column, index), sheet.values(column)[:SAMPLE]
    fits = [bool(name.search(plain(sheet.header[column]))) for name in PATH_NAMES]
    share, has_names = len(set(images) - {""}) / len(images), not "".join(cells).isdecimal()
    return round(share, 1) or (share if has_names else 0), has_names, [*fits, bool(sheet.header[column])]


def _images(sheet: Sheet, column: int, index: ImageIndex) -> list[str]:
    """The image that each of some cells names; empty for none."""
    cells = sample(sheet.values(column), SAMPLE)
    return [next(iter(index.named(cell)), "") if cell else "" for cell in cells]


def sample[T](items: Sequence[T], most: int = SAMPLED_NAMES) -> Sequence[T]:
    """Some of the items, evenly spread."""
    return items[:: len(items) // most + 1]
