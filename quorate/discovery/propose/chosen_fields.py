"""Looks up the fields that `--role` names."""

from collections.abc import Sequence
from itertools import chain
from pathlib import Path
from typing import NamedTuple

from quorate.data.reading.cells import CHOICES, FLAGS, MARKS, are_flags, is_unknown
from quorate.data.reading.fields import MAIN, Column, Selection, Source, combine
from quorate.data.reading.neighbours import NeighbourRule
from quorate.data.reading.part_names import parts_of
from quorate.data.reading.recipe import SELECTIONS
from quorate.data.reading.tables import plain
from quorate.discovery.options import Option
from quorate.discovery.propose.fields import ColumnField, Field
from quorate.discovery.propose.files import Files
from quorate.discovery.propose.tables import JOINED_NAME
from quorate.discovery.reading import ROLES
from quorate.schemas.advice import Flag
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.validation_errors import suggestion

NEIGHBOURS = "neighbours:"


class Chosen(NamedTuple):
    """One `--role`. fields: those that `+` joins. values: those that select a part of the split, as in `=1,2`."""

    role: str
    fields: Sequence[Field]
    values: str = ""

    def source(self, main: Path | None = None) -> Source:
        """What a recipe with this main table calls it."""
        in_main = {own.source: Column(MAIN, own.column) for own in self.columns if own.table == main and own.column}
        parts = [own.source for own in self.fields]
        field = combine([in_main.get(own, own) if isinstance(own, Column) else own for own in parts])
        return Selection(field, self.values[1:] if self.values else "*") if self.role in SELECTIONS else field

    @property
    def columns(self) -> list[ColumnField]:
        """The fields that are in tables."""
        return [field for field in self.fields if isinstance(field, ColumnField)]

    @property
    def has_several_labels(self) -> bool:
        """Whether its cells list labels, or are zeros and ones of which some are unknown, and so give no class."""
        if any(CHOICES.fullmatch(value) for field in self.columns for value in field.counts):
            return True
        rows = {row for row in zip(*(own.values for own in self.columns), strict=True) if any(row)}
        cells = set(chain(*rows))
        are_marks = len(self.columns) == len(self.fields) > 1 and are_flags(cells, MARKS)
        return are_marks and any(is_unknown(cell) for cell in cells if cell or self._has_zeros)

    @property
    def ticks_one_class(self) -> bool:
        """Whether its columns have no zeros, and no image has more than one filled cell."""
        rows = zip(*(own.values for own in self.columns), strict=True)
        return not (self._has_zeros or self.has_several_labels) and all(sum(map(bool, row)) < 2 for row in rows)

    @property
    def _has_zeros(self) -> bool:
        return any(FLAGS.get(cell.lower()) is False for field in self.columns for cell in field.counts)


class ChosenFields:
    """All fields that the user has named, the classes first. Raises ConfigError, DataError."""

    def __init__(self, files: Files) -> None:
        self._files = files
        self.all: list[Chosen] = []
        self.neighbours: list[NeighbourRule] = []
        for role in ROLES:
            for text in files.choices.roles.get(role, ()):
                if role == "group" and text.startswith(NEIGHBOURS):
                    self.neighbours.append(_neighbours(text))
                else:
                    self.all.append(self._chosen(role, text))
        self._check_split()

    def add_split_of_classes(self) -> None:
        """If the classes are in tables such as `{split}.txt`, these give the split too."""
        tables = {field.table for own in self.of("class") for field in own.columns}
        lists = (own for own in self._files.columns if {own.table} == tables and not own.column)
        self.all += [Chosen("split", [field]) for field in lists if field.gives_split] if tables else []

    def of(self, *roles: str) -> list[Chosen]:
        """Those with these roles."""
        return [own for own in self.all if own.role in roles]

    def values(self, role: str) -> list[str]:
        """For each image the value of the first of a role's fields that it has."""
        lists = [
            own.fields[0].values if len(own.fields) == 1 else self._files.joined.values.of(own.source())
            for own in self.of(role)
        ]
        return [next(filter(None, values), "") for values in zip(*lists, strict=True)]

    def _chosen(self, role: str, text: str) -> Chosen:
        name = text.partition("=")[0] if role in SELECTIONS else text
        fields = [found] if (found := self._field(name, role)) else [self._known(own) for own in name.split("+")]
        chosen = Chosen(role, fields, text.removeprefix(name))
        if empty := next((field for field in fields if not field.counts), None):
            raise DataError(f"no image has the field {empty.name}", hint=f"one of them is {self._files.tree.images[0]}")
        if role in SELECTIONS and not chosen.values and len(fields[0].counts) > 1:
            example = Option(roles={role: (f"{name}={max(fields[0].counts)}",)})
            raise ConfigError(
                Flag("role", {role: name}) + " needs some values of that field", hint=f"write {example}, for example"
            )
        return chosen

    def _check_split(self) -> None:
        values = [value for own in self.of("split") for value in own.fields[0].counts]
        if values and "train" not in parts_of(values).values():
            name = self.of("split")[0].fields[0].name
            example = Option(roles={"test": (f"{name}={max(values)}",)})
            message = f"{name} has no value such as train and test, but {', '.join(sorted(values)[:4])}"
            raise DataError(message, hint=f"name the test images instead, as in {example}")

    def _field(self, name: str, role: str = "") -> Field | None:
        files = self._files
        try:
            if (found := files.paths.named(name)) and (found.counts or not self._called(name, files.columns)):
                return found
        except ValueError as e:
            raise ConfigError(f"the field {name}: {e}") from None
        columns, table = self._called(name, files.columns), name.partition(":")[0]
        if not columns and JOINED_NAME.fullmatch(table) and "+" not in table:
            columns = self._called(name, files.joined.of_pattern(table))
        taken = [field for own in self.of("class") for field in own.columns]
        of_classes = {field.table for field in taken}
        columns = [field for field in columns if role != "class" or field not in taken] or columns
        return min(columns, key=lambda field: field.table not in of_classes, default=None)

    def _called(self, name: str, columns: Sequence[ColumnField]) -> list[ColumnField]:
        found = [field for field in columns if plain(name) in (plain(field.title), plain(field.full_name))]
        return found or [field for field in columns if field.short_title and plain(name) == plain(field.short_title)]

    def _known(self, name: str) -> Field:
        if found := self._field(name):
            return found
        hint = suggestion(name, [own.name for own in self._files.fields])
        for problem in [*self._files.joined.problems, *self._files.tables.problems][:1]:
            hint += f"; a table is not used: {problem}"
        raise ConfigError(f"there is no field {name!r}", hint=hint)


def _neighbours(name: str) -> NeighbourRule:
    try:
        return NeighbourRule.model_validate({"neighbours": name.removeprefix(NEIGHBOURS)})
    except ValueError:
        hint = "write neighbours:20 for blocks of 20 running numbers, or neighbours:5min for visits"
        raise ConfigError(Flag("role", {"group": name}) + " names no count and no duration", hint=hint) from None
