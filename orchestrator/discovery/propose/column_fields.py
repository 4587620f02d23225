"""The fields that tables give the images."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.infra.formats.tables import WrongEncoding
from quorate.orchestrator.discovery.propose.fields import ColumnField, below
from quorate.orchestrator.discovery.propose.table_rows import images_of
from quorate.orchestrator.discovery.propose.tables import Family, TableSearch
from quorate.schemas.errors import DataError
from quorate.workers.data.reading.fields import Column
from quorate.workers.data.reading.path_fields import PATH_FIELD
from quorate.workers.data.reading.tables import plain


def column_fields(search: TableSearch, families: Sequence[Family], others: Sequence[Path]) -> list[ColumnField]:
    """The columns of these families of tables, and of those other tables that name the images too."""
    fields = [field for family in families for field in _of_family(family, search)]
    known = {columns.sheet.file for family in families for columns, _ in family.members}
    return fields + [field for file in others if file not in known for field in _of_table(file, search)]


def with_clear_names(fields: Sequence[ColumnField], root: Path) -> list[ColumnField]:
    """The columns, each with the name of its table if an earlier field has its title."""
    first = {plain(field.title): field.table for field in reversed(fields)}
    return [
        field
        if first[plain(field.title)] == field.table and not PATH_FIELD.fullmatch(field.title)
        else replace(field, name=full_name(field, root))
        for field in fields
    ]


def full_name(field: ColumnField, root: Path) -> str:
    """The name of a column with that of its table: `labels.csv:grade`."""
    return f"{below(field.table, root)}:{field.title}" if field.column else field.title


def _of_table(file: Path, search: TableSearch) -> Iterator[ColumnField]:
    """The columns of a table without labels. If it is not UTF-8, any encoding keeps its different ids apart."""
    with suppress(DataError):
        try:
            columns = search.open(file)
        except WrongEncoding:
            search = TableSearch(search.tree, replace(search.choices, encoding=search.choices.encoding or "latin-1"))
            columns = search.open(file)
        if columns:
            yield from _of_family(Family(file, [(columns, {})]), search)


def _of_family(family: Family, search: TableSearch) -> Iterator[ColumnField]:
    sheets = [columns.whole for columns, _ in family.members]
    images = [images_of(columns, fields, search.index) for columns, fields in family.members]
    widest = max(sheets, key=lambda sheet: len(sheet.header))
    places = {family.column(widest, i): name for i, name in enumerate(widest.header) if name and i != widest.path}
    table, join = below(family.file, search.tree.root), family.join(search.choices.encoding)
    for column, name in (places | {name: name for name in family.flags}).items():
        cells: dict[str, str] = {}
        for sheet, paths in zip(sheets, images, strict=True):
            with suppress(DataError):  # this table has fewer columns
                cells.update(zip(paths, sheet.values(sheet.index_of(column if join.header else name)), strict=True))
        values = [cells.get(path, "") for path in search.tree.images]
        title = name if join.header else column
        yield ColumnField(title, values, Column(table, column), title, family.file, join, family, all(cells.values()))
