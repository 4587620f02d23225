"""Reads the values of a field for a role, and names the cells that are not understood."""

from collections.abc import Callable, Collection, Container, Mapping, Sequence
from functools import cache, partial
from itertools import chain
from typing import NamedTuple

from quorate.data.findings import Finding
from quorate.data.reading.caption_files import as_captions, lines_beside
from quorate.data.reading.cells import MISSING, NO_LABEL, cell_values, marks_and_gaps_in, parse_flag, valid_name
from quorate.data.reading.field_values import FieldValues
from quorate.data.reading.fields import MAIN, Beside, Column, Flags, Placeholder, Source
from quorate.data.reading.label_columns import LabelColumns
from quorate.data.reading.part_names import parts_of
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.sheet_findings import lost_merges
from quorate.data.reading.tables import ANNOTATOR, RowErrors, TableFile, TableRow, plain
from quorate.schemas.collected_errors import raise_or_skip
from quorate.schemas.errors import DataError
from quorate.schemas.names import reading

Values = Sequence[str] | None
"""What a field says about one image; None if it says nothing."""

OF_LABEL_STUDIO = ("annotation_id", "choice")
"""The columns beside ANNOTATOR by which an export of Label Studio is recognised."""


class RoleValues:
    """Reads the fields of a recipe. errors: the wrong cells for which the table is refused. findings: on the others.

    disputed: the images to which different annotators have given different labels.
    """

    def __init__(self, recipe: Recipe, fields: FieldValues) -> None:
        self._recipe, self._fields = recipe, fields
        self._parse = cache(partial(cell_values, separator=recipe.separator, has_choices=not recipe.old))
        self.errors: RowErrors = []
        self.findings: list[Finding] = []
        self.disputed: set[str] = set()

    def is_strict(self, role: str, field: Source) -> bool:
        """Whether a wrong cell refuses the table. Otherwise only its image is left out."""
        if self._recipe.old and (isinstance(field, Flags) or field == self._recipe.old.group):
            return True
        return bool(self._recipe.main_column(role)) and (role != "split" or self._recipe.old is not None)

    def read(self, role: str, field: Source, wanted: Container[str]) -> Sequence[Values]:
        """The values of each image. wanted: the images whose wrong values matter. Raises DataError."""
        if isinstance(field, Beside):
            files = self._fields.index.files
            texts = as_captions(
                {file: lines_beside(file, field.suffix) for path, file in files.items() if path in wanted}
            )
            return [texts.get(file) or None for file in files.values()]
        parse = self._parser(role, field)
        if not isinstance(field, Column | Flags):
            pairs = zip(self._fields.index.images, self._fields.all_of(field), strict=True)
            return [(self._of_path(path, own, parse) if path in wanted else own) or None for path, own in pairs]
        is_strict = self.is_strict(role, field)
        if isinstance(field, Flags):
            names = {plain(title): title for title in field.titles}
            read = partial(_one_hot_in, names=names, marks_of=cache(partial(_marks_of, names=names)))
        else:
            read = partial(_cell_in, name=plain(field.title), parse=parse, is_strict=is_strict)
        results = self._fields.from_rows(
            field, partial(_merge_rows, read=read, is_answer=partial(self._says_none, role))
        )
        errors: RowErrors = []
        for path, result in zip(self._fields.index.images, results, strict=True):
            errors += result.errors if path in wanted else ()
            if result.is_disputed and role in ("class", "labels"):
                self.disputed.add(path)
        if errors and isinstance(field, Column):
            errors = self._with_likely_cause(errors, field)
        self._report(errors, is_strict=is_strict)
        return [result.values for result in results]

    def read_label_columns(self, wanted: Container[str]) -> LabelColumns:
        """The columns of 0 and 1 that give several labels. wanted: as in `read`. Raises DataError."""
        columns = LabelColumns(self._recipe, self._fields, wanted)
        self.disputed |= columns.disputed
        self._report(columns.errors, is_strict=self.is_strict("labels", self._recipe.roles["labels"][0]))
        return columns

    def _with_likely_cause(self, errors: RowErrors, column: Column) -> RowErrors:
        if not (lost := lost_merges(self._fields.table(column.table).all_rows, column.title)):
            return errors
        name = plain(column.title)
        return [(row, own if row.cell(name) else DataError(own.message, hint=lost.fix)) for row, own in errors]

    def _report(self, errors: RowErrors, *, is_strict: bool) -> None:
        if is_strict:
            self.errors += errors
        elif errors:
            self.findings.append(_unknown_cells(errors))

    def _says_none(self, role: str, row: TableRow) -> bool:
        """Whether a row without labels says that there are none. Label Studio also exports open tasks."""
        is_export = ANNOTATOR in row.table.columns and not row.table.columns.keys().isdisjoint(OF_LABEL_STUDIO)
        is_open = is_export and not (row.cell(ANNOTATOR) or self._recipe.old)
        return role == "labels" and not is_open

    def _parser(self, role: str, field: Source) -> Callable[[str], Sequence[str]]:
        if role == "split" and not self.is_strict(role, field):
            parts = parts_of(set(chain(*self._fields.all_of(field))))
            if isinstance(field, Column):
                return lambda cell: self._parse(role, parts.get(cell, cell))
            return lambda name: [parts[name]] if name in parts else []
        if isinstance(field, Column) or role == "labels":
            return partial(self._parse, role)
        has_side_tables = bool(self._recipe.tables.keys() - {MAIN})
        skipped = NO_LABEL if role == "class" and has_side_tables and not isinstance(field, Placeholder) else ()
        return cache(lambda name: [] if name in skipped else [valid_name(name)])

    def _of_path(self, path: str, names: Sequence[str], parse: Callable[[str], Sequence[str]]) -> Sequence[str]:
        try:
            return parse(names[0]) if len(names) == 1 else sorted({value for name in names for value in parse(name)})
        except DataError as e:
            error = DataError(f"{self._fields.index.root / path}: {e.message}", hint=e.hint)
        raise_or_skip(error)
        return ()


class _Merged(NamedTuple):
    values: Values
    errors: Sequence[tuple[TableRow, DataError]]
    is_disputed: bool


def _merge_rows(
    rows: Sequence[TableRow], read: Callable[[TableRow], Sequence[str]], is_answer: Callable[[TableRow], bool]
) -> _Merged:
    """What the rows of one image say together. is_answer: whether a row without values counts."""
    answers, errors = dict[str, list[str]](), []
    for row in rows:
        try:
            values = read(row)
        except DataError as e:
            errors.append((row, e.with_traceback(None)))
            continue
        if values and len(rows) == 1:  # nearly all images
            return _Merged(values, (), is_disputed=False)
        if values or is_answer(row):
            answers.setdefault(row.cell(ANNOTATOR), []).extend(values)
    is_disputed = len({frozenset(reading(name).removesuffix(".0") for name in own) for own in answers.values()}) > 1
    return _Merged(tuple(dict.fromkeys(chain(*answers.values()))) if answers else None, errors or (), is_disputed)


def _cell_in(row: TableRow, name: str, parse: Callable[[str], Sequence[str]], *, is_strict: bool) -> Sequence[str]:
    titles = row.table.series.get(name)
    if titles and (cells := [own for own in map(row.cell, titles) if own not in NO_LABEL]):
        return [value for cell in cells for value in parse(cell)]
    cell = row.cell(name)
    if is_strict and not cell and row.table.columns.get(name, 0) >= len(row.cells):
        raise row.wrong_width()
    is_missing = not cell or (cell in MISSING and cell in NO_LABEL)
    return () if is_missing and not is_strict else parse(cell)


def _one_hot_in(
    row: TableRow, names: Mapping[str, str], marks_of: Callable[[TableFile], Mapping[str, bool]]
) -> Sequence[str]:
    """The title of the column that has a 1. Tools write only the classes that occur in a table, and people no zeros."""
    present = (name for name in names if name in row.table.columns)
    labels = [names[name] for name in present if parse_flag(row.cell(name), names[name], "", marks_of(row.table))]
    if len(labels) != 1:
        raise DataError(f"{len(labels)} of the label_columns have a 1", hint="with one_hot, each row needs exactly one")
    return labels


def _marks_of(file: TableFile, names: Collection[str]) -> Mapping[str, bool]:
    return marks_and_gaps_in({row.cell(name) for row in file.rows() for name in names})


def _unknown_cells(errors: RowErrors) -> Finding:
    row, error = errors[0]
    others = len({id(own) for own, _ in errors}) - 1
    rest = f", nor are {others:,} more with such a cell" if others else ""
    return Finding("unknown cells", f"{row.at}{error.message}, so that row is not used{rest}", error.hint)
