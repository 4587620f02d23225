"""The kinds of fields that can have a role, and how an experiment writes them."""

import re
from collections.abc import Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass
from fnmatch import fnmatchcase

from quorate.data.reading.path_fields import Place

MAIN = ""
"""The name of the main table, whose rows list the images. It is the `file` of the data set `csv`."""

BESIDE = re.compile(r"\*(\.\w+)+")


@dataclass(frozen=True)
class Column:
    """A column of a table, such as `labels.csv:grade`. Without a title, its value is the name of the table."""

    table: str
    title: str = ""

    def __str__(self) -> str:
        return ":".join(filter(None, (self.table, self.title)))


@dataclass(frozen=True)
class Flags:
    """Columns of the main table with 0 or 1 for one class each."""

    titles: tuple[str, ...]

    def __str__(self) -> str:
        return "+".join(self.titles)


@dataclass(frozen=True)
class Placeholder:
    """What a name such as `{owner}` matches in the path of the main table, or else in the layout."""

    name: str

    def __str__(self) -> str:
        return f"{{{self.name}}}"


@dataclass(frozen=True)
class Beside:
    """The captions in a file beside each image, such as `*.txt`."""

    suffix: str

    def __str__(self) -> str:
        return f"*{self.suffix}"


@dataclass(frozen=True)
class Combined:
    """Several fields as one, such as `folder1+name:2`."""

    parts: tuple[Place | Column, ...]

    def __str__(self) -> str:
        return "+".join(map(str, self.parts))


@dataclass(frozen=True)
class Selection:
    """The images that have some values of a field, such as `fold=1,2`."""

    field: Place | Column | Combined
    values: str = "*"

    def __str__(self) -> str:
        return str(self.field) if self.values == "*" else f"{self.field}={self.values}"


Source = Place | Column | Flags | Placeholder | Beside | Combined | Selection
"""Where the values of a role come from. A `Place` is a folder or a part of a name."""


def parts_of_field(field: Source) -> Sequence[Source]:
    """The single fields in a field."""
    match field:
        case Selection():
            return parts_of_field(field.field)
        case Combined():
            return field.parts
        case Flags():
            return [Column(MAIN, title) for title in field.titles]
    return [field]


def columns_in(*fields: Source) -> list[Column]:
    """The columns that some fields need."""
    return [part for field in fields for part in parts_of_field(field) if isinstance(part, Column)]


def combine(parts: Sequence[Place | Column]) -> Place | Column | Combined:
    """One field for one or several."""
    return parts[0] if len(parts) == 1 else Combined(tuple(parts))


def parse_field(text: str, tables: Collection[str]) -> Place | Column | Combined:
    """The field that a text names. Raises ValueError.

    A column of the main table needs only its title. A colon before that avoids other meanings: `:name`, `:HER2+`.
    """
    starts = [r"(?:[^:+]*/)?(?:folder-?\d+|name)", *(re.escape(table) or "(?=:)" for table in tables)]
    parts: list[Place | Column] = []
    for name in re.split(rf"\+(?=(?:{'|'.join(starts)})(?:[:+]|$))", text):
        table = next((table for table in tables if f"{name}:".startswith(f"{table}:")), None)
        if table is None:
            parts += [_without_table(part, tables) for part in name.split("+")]
        else:
            parts.append(Column(table, name[len(table) + 1 :]))
    return combine(parts)


def _without_table(name: str, tables: Collection[str]) -> Place | Column:
    if place := Place.parse(name):
        return place
    if MAIN in tables and name:
        return Column(MAIN, name)
    raise ValueError(f"{name!r} is no field such as folder2, name:1, or TABLE:COLUMN for one of `tables`")


def parse_selection(text: str, tables: Collection[str]) -> Selection:
    """The selection that a text names. A field alone selects the images that have it. Raises ValueError."""
    start = max((len(table) for table in tables if text.startswith(table)), default=0)
    name, equals, values = text[start:].partition("=")
    return Selection(parse_field(text[:start] + name, tables), values if equals else "*")


def field_text(field: Source, tables: Collection[str]) -> str:
    """The shortest text that is parsed as this field."""
    if isinstance(field, Selection):
        return field_text(field.field, tables) + ("" if field.values == "*" else f"={field.values}")
    with suppress(ValueError):
        if parse_field(str(field), tables) == field:
            return str(field)
    in_main = [column for column in columns_in(field) if column.table == MAIN]
    return "+".join(f":{part}" if part in in_main else str(part) for part in parts_of_field(field))


def fits_pattern(value: str, pattern: str) -> bool:
    """Whether a value fits a pattern, in any case. Only `*` is a wildcard."""
    pattern = re.sub(r"[\[?]", r"[\g<0>]", pattern.strip().lower())
    return any(fnmatchcase(text.lower(), pattern) for text in (value, value.removesuffix(".0")))
