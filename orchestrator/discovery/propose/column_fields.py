"""The fields that tables give the images."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

from quorate.orchestrator.discovery.propose.fields import ColumnField, below
from quorate.orchestrator.discovery.propose.side_tables import joined_columns
from quorate.orchestrator.discovery.propose.table_rows import images_of
from quorate.orchestrator.discovery.propose.tables import Family, TableSearch
from quorate.schemas.errors import DataError
from quorate.workers.data.reading.group_rules import TableRule
from quorate.workers.data.reading.joined_tables import Join
from quorate.workers.data.reading.path_fields import PATH_FIELD
from quorate.workers.data.reading.table_columns import plain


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
    with suppress(DataError):
        if columns := search.open(file):
            yield from _of_family(Family(file, [(columns, {})]), search)
            return
    for rule, keys in joined_columns(file, search.tree.root, search.tree.images, search.choices.encoding):
        join = Join(key=rule.image, matches="name", encoding=rule.encoding)
        yield ColumnField(
            rule.column, keys, f"{rule.table}:{rule.column}", rule.column, file, rule.column, join, rule=rule
        )


def _of_family(family: Family, search: TableSearch) -> Iterator[ColumnField]:
    """A column whose name differs between the tables is known by its number."""
    sheets = [columns.whole for columns, _ in family.members]
    images = [images_of(columns, fields, search.index) for columns, fields in family.members]
    first = max(sheets, key=lambda sheet: len(sheet.header))
    flags = family.flags
    header = [*first.header, *(name for name in flags if plain(name) not in map(plain, first.header))]

    def key(place: int) -> str:
        name = header[place]
        return (
            name
            if name in flags or all(plain(name) in map(plain, sheet.header) for sheet in sheets)
            else str(place + 1)
        )

    for place, name in enumerate(header):
        if not name or place == first.path:
            continue
        cells: dict[str, str] = {}
        for sheet, paths in zip(sheets, images, strict=True):
            with suppress(DataError):  # this table has fewer columns
                cells.update(zip(paths, sheet.values(sheet.index_of(key(place))), strict=True))
        values = [cells.get(path, "") for path in search.tree.images]
        table, encoding = below(family.file, search.tree.root), search.choices.encoding
        rule = TableRule(table=table, image=(key(first.path),), column=key(place), encoding=encoding)
        shown = name if first.has_header else f"column{name}"
        join = Join(key=(*first.folders, key(first.path)), header=first.has_header, encoding=encoding)
        field = ColumnField(
            shown,
            values,
            f"{table}:{key(place) if first.has_header else shown}",
            shown,
            family.file,
            key(place),
            join,
            family,
        )
        has_rule = first.has_header and not (family.skipped or first.folders)
        yield replace(field, rule=rule if has_rule else None, is_filled=all(cells.values()))
