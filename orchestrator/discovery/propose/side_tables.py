"""Joins a table to the images in the way of a rule of `groups`: one or two of its columns spell their names."""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from itertools import permutations
from pathlib import Path

from quorate.infra.formats.tables import open_table
from quorate.orchestrator.discovery.propose.sheets import Sheet
from quorate.orchestrator.discovery.twins import are_same
from quorate.schemas.errors import DataError
from quorate.workers.data.reading.group_rules import RowIndex, TableRule, cell_of, stem, words
from quorate.workers.data.reading.table_columns import is_group_name, plain
from quorate.workers.data.reading.table_paths import TablePaths

SAMPLE = 300
"""Names with which a table is tried."""


def joined_columns(
    file: Path, root: Path, paths: Sequence[str], encoding: str | None, *, only_named: bool = False
) -> Iterator[tuple[TableRule, Sequence[str]]]:
    """A rule for each column, with the cell of each image. only_named: the keys of columns such as `patient`."""
    if (sheet := _sheet(file, encoding)) is None and encoding is None:
        sheet = _sheet(file, encoding := "latin-1")  # any encoding keeps different groups apart
    columns = [i for i, name in enumerate(sheet.header if sheet else ()) if name]
    columns = [i for i in columns if sheet and (not only_named or is_group_name(sheet.header[i]))]
    if not (sheet and columns and (join := next(_joins(sheet, sample(paths)), None))):
        return
    key, index = join
    are_numbers = all(sheet.values(i)[0].isdecimal() for i in key)
    if are_numbers and (only_named or len(key) == 1):  # any column of numbers fits `1.png`
        return
    table, image = Path(os.path.relpath(file, root)).as_posix(), tuple(sheet.header[i] for i in key)
    rows = list(map(index.rows, paths))
    for column in (column for column in columns if column not in key):
        rule = TableRule(table=table, image=image, column=sheet.header[column], encoding=encoding)
        cells = sheet.values(column)
        keys = [cell_of(own, cells) for own in rows]
        yield rule, keys if only_named else [found and cells[own[0]] for found, own in zip(keys, rows, strict=True)]


def lists_other_files(rule: TableRule, root: Path, paths: Sequence[Path]) -> bool:
    """Whether the rows that a rule joins to these images are the paths of other files, which only have their names."""
    sheet = _sheet(root / rule.table, rule.encoding)
    if sheet is None or len(rule.image) > 1:
        return False
    cells, files = sheet.values(sheet.index_of(rule.image[0])), TablePaths(sheet.file.parent)
    index, some = RowIndex(cells), paths[:: len(paths) // SAMPLE + 1]
    named = {
        path: [files.find(cells[row]) for row in index.rows(path.as_posix())[:SAMPLE] if cells[row]] for path in some
    }
    named = {path: own for path, own in named.items() if any(map(os.path.isfile, own))}
    return bool(named) and not any(are_same(path, file) for path, own in named.items() for file in own)


def _sheet(file: Path, encoding: str | None) -> Sheet | None:
    """A table with a header, whose first cell may be empty, as pandas writes it; None for anything else."""
    with suppress(DataError):
        table = open_table(file, lambda cells: min(3, any(cells) + sum(map(bool, cells[1:]))), encoding)
        header, *rows = [cells for _, cells in table.rows(table.top)] or [[]]
        names = [plain(name) for name in header]
        unique = [name if names.count(plain(name)) == 1 else "" for name in header]
        return Sheet(file, unique, rows) if rows and len(header) > 1 else None
    return None


def _joins(sheet: Sheet, paths: Sequence[str]) -> Iterator[tuple[tuple[int, ...], RowIndex]]:
    """The columns, or else the pairs of columns, that name at least a third of these images."""
    known = {word for path in paths for word in words(path.rpartition("/")[2]).split()}

    def has_words(column: int) -> bool:
        return any(known.intersection(words(cell).split()) for cell in sample(sheet.values(column)))

    def joins(keys: Sequence[tuple[int, ...]]) -> Iterator[tuple[tuple[int, ...], RowIndex]]:
        for key in keys:
            index = RowIndex(list(map(" ".join, zip(*map(sheet.values, key), strict=True))))
            if 3 * sum(bool(index.rows(path)) for path in paths) >= len(paths):
                yield key, index

    columns = [i for i, name in enumerate(sheet.header) if name and not sheet.has_measurements(i) and has_words(i)]
    columns.sort(key=lambda i: -len(set(sheet.values(i))))  # `7` of `7_left.png` fits less than the whole name
    singles = list(joins([(i,) for i in columns]))
    yield from singles or joins(_likely_pairs(sheet, columns, paths))


def _likely_pairs(sheet: Sheet, columns: Sequence[int], paths: Sequence[str]) -> list[tuple[int, ...]]:
    """Pairs of columns of which one has the beginnings of the names, and the other their ends."""
    names = [words(stem(path.rpartition("/")[2])).split() for path in paths]
    cells = {i: set(map(words, set(sheet.values(i)))) for i in columns}

    def fits(column: int, *, at_end: bool) -> bool:
        pieces = ({" ".join(name[i:] if at_end else name[:i]) for i in range(1, len(name))} for name in names)
        return 3 * sum(not cells[column].isdisjoint(own) for own in pieces) >= len(names)

    first, last = ({i for i in columns if fits(i, at_end=at_end)} for at_end in (False, True))
    return [(i, j) for i, j in permutations(columns, 2) if i in first and j in last]


def sample(texts: Sequence[str]) -> Sequence[str]:
    """Some of the texts, evenly spread."""
    return texts[:: len(texts) // SAMPLE + 1]
