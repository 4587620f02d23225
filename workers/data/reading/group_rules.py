"""The parameter `groups` of a data set: rules that say which images show one patient, part or video.

A rule is a pattern for the end of a path, a column of a table, or `neighbours` in number or time.
"""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Annotated, Any

from pydantic import BeforeValidator, Field

from quorate.infra.formats.tables import open_table
from quorate.schemas.base import Frozen
from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.data.disjoint_sets import DisjointSets
from quorate.workers.data.images import Images
from quorate.workers.data.reading.layouts import matching_files
from quorate.workers.data.reading.name_parts import Span, check_placed_first, split_token
from quorate.workers.data.reading.name_words import WORD as WORD  # noqa: PLC0414  these three were released here
from quorate.workers.data.reading.name_words import stem as stem  # noqa: PLC0414
from quorate.workers.data.reading.name_words import words as words  # noqa: PLC0414
from quorate.workers.data.reading.neighbours import NeighbourRule, neighbour_keys
from quorate.workers.data.reading.path_patterns import MOST_PER_NAME
from quorate.workers.data.reading.table_columns import column_indices, plain

TOKENS = {"{group}": "(.+?)", "*": ".*", "{number}": r"(?<!\d)\d+", "{letter}": r"(?<=\d)[a-z]"}
TOKEN = re.compile(r"(\*|\{[^{}/]*\})")

NO_VALUE = frozenset({"", "nan", "na", "n a", "nd", "null", "none", "unknown"})
"""The words of cells that name no group."""


class NamePattern:
    """A pattern for the last names of a path, such as `{group}_frame*` or `{group}/*/*`. Raises ValueError.

    Each `{group}` takes as little text as it can, and together they name the group. A name that does not match counts
    as a whole, without its extension. So `{group}_*` puts `7.jpg` and `7_flipped.jpg` into one group. `{group:1..2}` is
    the first two parts of a name.
    """

    def __init__(self, text: str) -> None:
        self.text = text
        if "{group}" not in text and "{group:" not in text:
            raise ValueError(f"the pattern {shorten(text)!r} needs {{group}}")
        check_placed_first(text)
        self._names = [self._compile(name) for name in text.split("/")]

    def key(self, path: str) -> str:
        """The group of a path with forward slashes."""
        return "/".join(words(text) for text, _ in self._parts(path))

    def spelling(self, path: str) -> str:
        """The group as the path writes it: `C_07` where the key is `c 7`."""
        return "/".join(text for text, _ in self._parts(path))

    def matches(self, path: str) -> bool:
        """Whether no name of the path counts as a whole."""
        return all(is_match for _, is_match in self._parts(path))

    def fits(self, path: str) -> bool:
        """Whether the path has enough names, and those without a `{group}` match. Training does not ask this."""
        names = path.split("/")[-len(self._names) :]
        pairs = zip(self._names, names, strict=False)
        return len(names) == len(self._names) and all(own.groups or own.fullmatch(name) for own, name in pairs)

    def _parts(self, path: str) -> list[tuple[str, bool]]:
        """For each name with a `{group}`: the text that it gives, and whether it matches."""
        *folders, file = path.rsplit("/", len(self._names))
        *above, last = self._names
        pairs = zip(reversed(above), reversed(folders), strict=False)
        found = [_taken(pattern, name, name) for pattern, name in pairs if pattern.groups][::-1]
        return [*found, _taken(last, file, stem(file))] if last.groups else found

    def _compile(self, name: str) -> re.Pattern[str]:
        fields = TOKEN.findall(name)
        tokens = TOKENS | {field: span.regex() for field in fields if (span := _span_of_group(field))}
        if unknown := [field for field in fields if field not in tokens]:
            known = ", ".join(TOKENS)
            raise ValueError(f"the pattern {shorten(self.text)!r} has {shorten(unknown[0])}, which is none of {known}")
        if len(fields) > MOST_PER_NAME:
            raise ValueError(f"the pattern {shorten(self.text)!r} has over {MOST_PER_NAME} wildcards in a name")
        pattern = "".join(tokens.get(token) or re.escape(token) for token in TOKEN.split(name))
        return re.compile(pattern, re.IGNORECASE | re.DOTALL)


def _span_of_group(token: str) -> Span | None:
    return split_token(token)[1] if token.startswith("{group:") else None


def as_tuple(value: Any) -> Any:
    """A single value where a list of them may stand."""
    return (value,) if isinstance(value, str | dict | Frozen) else value


class TableRule(Frozen):
    """table: its path from the root. image: the columns that together name a file. column: that of the groups."""

    table: str
    image: Annotated[tuple[str, ...], BeforeValidator(as_tuple)] = Field(min_length=1)
    column: str
    encoding: str | None = None


def parse_rule(value: Any) -> str | TableRule | NeighbourRule:
    """A rule as an experiment writes it. Raises ValueError with the faults of only the kind that is meant."""
    if isinstance(value, str):
        return NamePattern(value).text
    if isinstance(value, dict):
        return (NeighbourRule if "neighbours" in value else TableRule).model_validate(value)
    if isinstance(value, TableRule | NeighbourRule):
        return value
    kinds = '"{group}_*", {neighbours: 20} or {table: slides.csv, image: file, column: slide}'
    raise ValueError(f"{shorten(str(value))} is no rule such as {kinds}")


Rule = Annotated[str | TableRule | NeighbourRule, BeforeValidator(parse_rule)]
Rules = Annotated[tuple[Rule, ...], BeforeValidator(as_tuple)]


class RowIndex:
    """Finds the row of an image by the end of its path. names: what each row calls its image."""

    def __init__(self, names: Sequence[str]) -> None:
        self._rows: dict[str, list[int]] = {}
        for row, name in enumerate(names):
            for tail in _tails(name.replace("\\", "/")):
                self._rows.setdefault(tail, []).append(row)

    def rows(self, path: str) -> list[int]:
        """The rows that share the longest end with a path."""
        return next((self._rows[tail] for tail in _tails(path) if tail in self._rows), [])


def with_groups(images: Images, rules: Sequence[Rule], root: Path) -> Images:
    """The images with the groups that they have, joined with those of the rules. Raises DataError."""
    paths = [path.as_posix() for path in images.paths] if rules else []
    for rule in rules:
        if isinstance(rule, NeighbourRule):
            keys, warnings = neighbour_keys(rule, images, root)
            images = replace(images, warnings=(*images.warnings, *warnings))
        else:
            keys = list(map(NamePattern(rule).key, paths)) if isinstance(rule, str) else _table_keys(rule, root, paths)
        images = replace(images, groups=joined(images.groups, keys))
    return images


def joined(groups: Sequence[str], keys: Sequence[str]) -> tuple[str, ...]:
    """The groups after images with the same key were joined too. An empty text means no group."""
    if not groups:
        return tuple(keys)
    pairs = [(group, key and f"~{key}") for group, key in zip(groups, keys, strict=True)]
    sets = DisjointSets(pair for pair in pairs if all(pair))
    return tuple(sets.root(group or key) for group, key in pairs)


def cell_of(rows: Sequence[int], cells: Sequence[str]) -> str:
    """The group on which some rows agree; empty if they name none or several."""
    values = {value_of(cells[row]) for row in rows}
    return values.pop() if len(values) == 1 else ""


def value_of(cell: str) -> str:
    """The words of the group that a cell names; empty if it names none."""
    value = words(cell.removesuffix(".0"))
    return "" if value in NO_VALUE else value


def _taken(pattern: re.Pattern[str], name: str, otherwise: str) -> tuple[str, bool]:
    found = pattern.fullmatch(name)
    return (" ".join(found.groups()), True) if found else (otherwise, False)


def _tails(path: str) -> Iterator[str]:
    """The ends of a path, the longest first."""
    *folders, name = path.rsplit("/", 4)[-4:]
    names = [*map(words, folders), words(stem(name))]
    return ("/".join(names[i:]) for i in range(len(names)))


def _table_keys(rule: TableRule, root: Path, paths: Sequence[str]) -> list[str]:
    rows = [row for file in matching_files(root / rule.table) for row in _cells(file, rule)]
    index, cells = RowIndex([" ".join(row[:-1]) for row in rows]), [row[-1] for row in rows]
    keys = [cell_of(index.rows(path), cells) for path in paths]
    if not any(keys):
        message = f"groups: {root / rule.table} gives no image a group"
        raise DataError(message, hint=f"the cells of {' and '.join(rule.image)} must spell the name of a file")
    return keys


def _cells(file: Path, rule: TableRule) -> Iterator[list[str]]:
    """The cells of each row that name its image, and then its group. Raises DataError."""
    names = [plain(name) for name in (*rule.image, rule.column)]
    table = open_table(file, lambda cells: len(column_indices(cells).keys() & names), rule.encoding, len(set(names)))
    rows = (cells for _, cells in table.rows(table.top))
    indices = column_indices(header := next(rows, []))
    if missing := [name for name in names if name not in indices]:
        raise DataError(f"groups: {file} has no column {missing[0]!r}", hint=suggestion(missing[0], header))
    return ([row[indices[name]] if indices[name] < len(row) else "" for name in names] for row in rows)
