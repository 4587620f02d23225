"""Reads a column of 0 and 1 for each of several labels: which labels an image has, and which are unknown.

An image whose labels are all unknown is left out. A label that no image is known to have is not a class.
"""

from collections import Counter, defaultdict
from collections.abc import Container, Iterable, Iterator, Sequence
from functools import cache
from typing import NamedTuple

from quorate.data.findings import Finding
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import MARKS, are_flags, valid_name
from quorate.data.reading.field_values import FieldValues
from quorate.data.reading.fields import Placeholder
from quorate.data.reading.label_cells import States, read_states
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import ANNOTATOR, RowErrors, TableRow
from quorate.data.reading.unknown_labels import State, meaning_of, unknown_findings
from quorate.schemas.errors import DataError

OF_ROWS: States = ("present", "absent", "uncertain", "unticked", "empty", "no_column")
"""If an image has several rows, the first of these that one of them says counts."""

OF_COLUMNS: States = ("present", "uncertain", "empty", "absent", "unticked", "no_column")
"""The same for columns that `classes` gives one name. A 0 in one does not show that the other is absent."""


class Answer(NamedTuple):
    """The labels that an image has, and those that are unknown."""

    present: tuple[str, ...]
    unknown: tuple[str, ...]


def has_label_columns(recipe: Recipe, fields: FieldValues) -> bool:
    """Whether each of several labels has a column. Columns with other cells, which `+` joins, give one name."""
    columns = recipe.label_columns
    if not columns or recipe.flags:
        return bool(columns)
    cells = [cell for column in columns for own in fields.all_of(column) for cell in own]
    return are_flags(cells, MARKS)


class LabelColumns:
    """Reads the label columns of a recipe. wanted: the images whose wrong cells matter. Raises DataError.

    labels: the names of the columns, after `classes` has renamed them. errors: the rows with a wrong cell.
    disputed: the images for which one annotator has a 1 where another has a 0.
    """

    def __init__(self, recipe: Recipe, fields: FieldValues, wanted: Container[str]) -> None:
        self._recipe, self._columns = recipe, recipe.label_columns
        titles = [valid_name(column.title) for column in self._columns]
        renamed = recipe.new_names(set(titles))
        self._names = [renamed.get(title, title) for title in titles]
        self.labels = tuple(dict.fromkeys(self._names))
        self.errors: RowErrors = []
        self.disputed: set[str] = set()
        self._by_label, self._answer = cache(self._states_by_label), cache(self._with_meanings)
        self._states = self._read(fields, wanted)

    @property
    def recorded(self) -> tuple[str, ...]:
        """As in `Images`."""
        return () if self._recipe.unknown_labels.get("no_column") == "absent" else self.labels

    def answer(self, path: str) -> Answer | None:
        """What the tables say about an image; None if they know none of its labels."""
        answer = self._answer(self._states[path]) if path in self._states else None
        return answer if answer and len(answer.unknown) < len(self.labels) else None

    def findings(self, paths: Iterable[str]) -> Iterator[Finding]:
        """What the user should know about the unknown labels of these images."""
        counts = Counter[tuple[str, State]]()
        for states, images in Counter(self._states[path] for path in paths).items():
            counts.update(dict.fromkeys(zip(self.labels, states, strict=True), images))
        return unknown_findings(counts, self._recipe.unknown_labels)

    def _read(self, fields: FieldValues, wanted: Container[str]) -> dict[str, States]:
        """The state of each label for each image that has a row without a wrong cell."""
        names = fields.of((self._recipe.roles.get("owner") or [Placeholder("owner")])[0])
        owners = dict(zip(fields.index.images, map(str.lower, names), strict=True))
        rows = defaultdict[str, list[tuple[TableRow, States]]](list)
        for table in dict.fromkeys(column.table for column in self._columns):
            titles = [column.title if column.table == table else "" for column in self._columns]
            marks = None if self._recipe.flags else MARKS
            for path, row, states in read_states(fields.table(table), titles, owners, marks):
                if not isinstance(states, DataError):
                    rows[path].append((row, states))
                elif path in wanted:
                    self.errors.append((row, states))
        self.disputed = {path for path, own in rows.items() if own[1:] and _is_disputed(own)}
        return {path: self._by_label(_merged([states for _, states in own])) for path, own in rows.items()}

    def _states_by_label(self, states: States) -> States:
        by_label = lists_by_key(zip(self._names, states, strict=True))
        return tuple(min(own, key=OF_COLUMNS.index) for own in by_label.values())

    def _with_meanings(self, states: States) -> Answer:
        pairs = sorted(zip(self.labels, states, strict=True))
        labels = lists_by_key((meaning_of(state, self._recipe.unknown_labels), label) for label, state in pairs)
        return Answer(tuple(labels["present"]), tuple(labels["unknown"]))


def _merged(rows: Sequence[States]) -> States:
    return tuple(min(own, key=OF_ROWS.index) for own in zip(*rows, strict=True)) if rows[1:] else rows[0]


def _is_disputed(rows: Sequence[tuple[TableRow, States]]) -> bool:
    by_annotator = lists_by_key((row.cell(ANNOTATOR), states) for row, states in rows)
    answers = zip(*map(_merged, by_annotator.values()), strict=True)
    return any("present" in own and ("absent" in own or "unticked" in own) for own in answers)
