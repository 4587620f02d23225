"""The values of fields by their names: `folder2`, `name:1`, `labels.csv:grade`, `{split}.txt`, or several with `+`."""

import re
from collections.abc import Collection, Mapping, Sequence
from functools import cached_property

from quorate.schemas.errors import DataError
from quorate.workers.data.reading.image_index import ImageIndex
from quorate.workers.data.reading.image_texts import FLAGS
from quorate.workers.data.reading.joined_tables import Join, JoinedTable
from quorate.workers.data.reading.path_fields import PathValues, Place
from quorate.workers.data.reading.path_patterns import joined_names
from quorate.workers.data.reading.table_columns import MISSING

MARKS = FLAGS | {"x": True, "": False}
"""What a column for one class may hold."""


class FieldValues:
    """The fields of the images of an index. tables: how each is joined, by its path. Methods raise DataError."""

    def __init__(self, index: ImageIndex, tables: Mapping[str, Join]) -> None:
        self._index, self._joins = index, tables
        self._tables: dict[str, JoinedTable] = {}

    def all_of(self, name: str) -> Sequence[Collection[str]]:
        """The values of each image. It has several if its rows disagree."""
        if len(names := names_in(name, self._joins)) > 1:
            several = (max(own, key=len) for own in zip(*map(self.all_of, names), strict=True))
            pairs = zip(self._together(names), several, strict=True)
            return [own if len(own) > 1 else [value] if value else () for value, own in pairs]
        if table := table_of(name, self._joins):
            cells = self.table(table).cells(name[len(table) + 1 :])
            return [own if MISSING.isdisjoint(own) else set(own) - MISSING for own in cells]
        if place := Place.parse(name):
            return [[value] if value else () for value in self._paths.at(place)]
        raise DataError(f"there is no field {name!r}")

    def of(self, name: str) -> list[str]:
        """The value of each image; empty if it has none or several."""
        return list(map(only_value, self.all_of(name)))

    def warnings(self) -> list[str]:
        """Sentences on the rows that name images but are not used."""
        return [
            f"warning: {name}: {len(keys):,} of its rows {why}, such as {keys[0]}"
            for name, table in self._tables.items()
            for why, keys in (
                ("may mean several images and are not used", table.ambiguous),
                ("fit only other folders and are not used", table.elsewhere),
                ("fit several folders, but count only for the one that its path names", table.passed_over),
                ("fit images in its own folder and in another, and count for both", table.beyond),
            )
            if keys
        ]

    @cached_property
    def _paths(self) -> PathValues:
        return PathValues(list(self._index.images))

    def table(self, name: str) -> JoinedTable:
        """One of the tables. It is read only once."""
        if name not in self._tables:
            join = self._joins[name]
            self._tables[name] = JoinedTable(name, join, self._index, self.of(join.matches) if join.matches else ())
        return self._tables[name]

    def _together(self, names: Sequence[str]) -> list[str]:
        """The values in a row. Columns with a mark for one class each give their names instead."""
        rows = list(zip(*map(self.of, names), strict=True))
        titles = [name[len(table) + 1 :] for name in names if (table := table_of(name, self._joins))]
        if len(titles) == len(names) and are_marks({cell for row in rows for cell in row}):
            return [_marked(titles, row) for row in rows]
        texts = {row: joined_names(row) if all(row) else "" for row in set(rows)}
        return [texts[row] for row in rows]


def _marked(titles: Sequence[str], cells: Sequence[str]) -> str:
    """The columns that say yes. A row that says no to all is a class too, unlike one with empty cells."""
    names = [title for title, cell in zip(titles, cells, strict=True) if MARKS[cell.lower()]]
    return " and ".join(names) or ("none of these" if all(cells) else "")


def are_marks(cells: Collection[str]) -> bool:
    """Whether the cells only say yes or no."""
    return all(cell.lower() in MARKS for cell in cells)


def only_value(values: Collection[str]) -> str:
    """The single value; empty if there is none or several."""
    return next(iter(values)) if len(values) == 1 else ""


def table_of(name: str, tables: Collection[str]) -> str | None:
    """The table that a field belongs to, if any."""
    return next((table for table in tables if f"{name}:".startswith(f"{table}:")), None)


def names_in(name: str, tables: Collection[str]) -> list[str]:
    """The fields that `+` joins. A column such as `HER2+` keeps its sign."""
    starts = "|".join([r"(?:[^:+]*/)?(?:folder-?\d+|name)", *map(re.escape, tables)])
    return re.split(rf"\+(?=(?:{starts})(?:[:+]|$))", name)


def check_field(name: str, tables: Collection[str]) -> None:
    """Raises ValueError unless this is a field of the paths or of these tables."""
    for own in names_in(name, tables):
        if not (table_of(own, tables) or Place.parse(own)):
            raise ValueError(f"{own!r} is no field such as folder2, name:1, or TABLE:COLUMN for one of `tables`")
