"""Reads the column `selection` of a table of labels. No parameter names it, so older experiments and sites obey it too.

Its cells tell it from an unrelated column with the same title.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass

from quorate.data.findings import Finding, note
from quorate.data.images import Images
from quorate.data.reading.cells import MISSING
from quorate.data.reading.field_values import FieldValues
from quorate.data.reading.fields import MAIN, Column, columns_in
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import TableFile, TableRow, plain
from quorate.data.selection import ACTIVE, GROUP_COLUMN, RANDOM, SELECTION_COLUMN, TEST, WORDS, labels_tested
from quorate.infra.terminal.formatting import counted
from quorate.schemas.collected_errors import is_skipping

MOST_SLIPS = 0.1
"""The share of other words up to which a column with both known ones still counts."""

CAN_TEST = "can test"
"""The kind of the note that counts the images."""

_KNOWN_WORDS = f"write {RANDOM}, {TEST} or {ACTIVE}, or nothing for an earlier label"


def says_how_chosen(cells: Iterable[str]) -> bool:
    """Whether these are the cells of the column that `quorate label` writes."""
    counts = Counter(filter(None, map(_word, cells)))
    slips = counts.total() - sum(counts[word] for word in WORDS)
    if is_skipping():  # no single cell may take the patients of all rows away
        return counts.total() > 2 * slips
    if slips:
        return bool(counts[RANDOM] and counts[ACTIVE]) and slips <= max(1, MOST_SLIPS * counts.total())
    return bool(counts)


@dataclass(frozen=True)
class SelectionColumn:
    """table: the name of the one with the labels. files: those of its files that have the column. rows: by image."""

    table: str
    files: Sequence[TableFile]
    rows: dict[str, list[TableRow]]

    @classmethod
    def find(cls, recipe: Recipe, fields: FieldValues) -> "SelectionColumn | None":
        """The column, unless the table lacks it or the recipe gives it a role. Raises DataError."""
        name = _table_of_labels(recipe)
        files = [file for file in _titled_files(recipe, fields) if says_how_chosen(_cells(file))]
        return cls(name, files, fields.table(name).rows) if files else None

    def of(self, path: str) -> str:
        """How an image came to be labelled. In doubt it may only train."""
        words = {_word(row.cell(SELECTION_COLUMN)) for row in self.rows.get(path, ()) if row.table in self.files}
        if words - {"", RANDOM, TEST}:
            return ACTIVE
        return next((word for word in (TEST, RANDOM) if word in words), "")

    def with_patients(self, recipe: Recipe) -> Recipe:
        """The recipe with the table's patients, unless it has groups already. It may be older than that column."""
        has_groups = "group" in {*recipe.roles, *recipe.placeholders} or recipe.old_groups
        has_column = any(GROUP_COLUMN in file.columns for file in self.files)
        if has_groups or not has_column or _has_role(recipe, self.table, GROUP_COLUMN):
            return recipe
        return recipe.with_role("group", Column(self.table, GROUP_COLUMN))

    def findings(self, recipe: Recipe) -> Iterator[Finding]:
        """A note if the recipe does not name the patients itself, and a warning if cells have other words."""
        if self.with_patients(recipe) != recipe:
            text = f"beside a column {SELECTION_COLUMN}, the column {GROUP_COLUMN!r} always gives the groups"
            yield Finding("groups of the table", text, "rename it if it does not name patients", level="note")
        rows = (row for own in self.rows.values() for row in own if row.table in self.files)
        if odd := list(filter(_is_odd, rows)):
            cell = odd[0].cell(SELECTION_COLUMN)
            text = f"{odd[0].at}the selection {cell!r} is unknown, so {counted(len(odd), 'image')} can only train"
            yield Finding("unknown selection", text, _KNOWN_WORDS)


def ignored_selections(recipe: Recipe, fields: FieldValues) -> Iterator[Finding]:
    """A warning for each column that has both known words, but too many others to count."""
    for file in _titled_files(recipe, fields):
        words = list(map(_word, _cells(file)))
        if {RANDOM, ACTIVE} <= set(words) and not says_how_chosen(words):
            odd = next(filter(_is_odd, file.rows()))
            text = f"{odd.at}the column {SELECTION_COLUMN} is ignored, because it has words such as "
            text += f"{odd.cell(SELECTION_COLUMN)!r}, so images that a model chose may be tested too"
            yield Finding("ignored selection", text, _KNOWN_WORDS + "; rename an unrelated column")


def can_test_note(images: Images) -> Finding:
    """The line that says how many of the images can test."""
    count = int(images.may_test.sum())
    text = f"{count:,} of the {counted(len(images), 'labelled image')} can test"
    if count and not images.parts:
        text += f" ({labels_tested(images.selection)})"
    if count < len(images):
        text += f"; a model chose the other {len(images) - count:,} (column {SELECTION_COLUMN}), so they only train"
    return note(CAN_TEST, text)


def new_label_notes(images: Images) -> Iterator[Finding]:
    """The line that says what a given split does with new labels. Only those of `--test` enlarge its test."""
    rows = zip(images.selection, images.parts, strict=False)
    if count := sum(selection in (RANDOM, ACTIVE) and part != "test" for selection, part in rows):
        text = f"the given split decides the test, which leaves out {counted(count, 'new label')}"
        exception = "a random one joins it only if a test image has the same patient or is a near copy"
        yield note("new labels", f"{text}; {exception}")


def _table_of_labels(recipe: Recipe) -> str:
    return next((column.table for column in columns_in(*recipe.roles.get(recipe.target, ()))), MAIN)


def _titled_files(recipe: Recipe, fields: FieldValues) -> list[TableFile]:
    """The files of the labels that have a column with this title, unless the recipe gives it a role."""
    name = _table_of_labels(recipe)
    has_table = recipe.file or columns_in(*recipe.roles.get(recipe.target, ()))
    if not has_table or _has_role(recipe, name, SELECTION_COLUMN):
        return []
    return [file for file in fields.table(name).files if SELECTION_COLUMN in file.columns]


def _cells(file: TableFile) -> Iterator[str]:
    return (row.cell(SELECTION_COLUMN) for row in file.rows())


def _is_odd(row: TableRow) -> bool:
    return _word(row.cell(SELECTION_COLUMN)) not in ("", *WORDS)


def _word(cell: str) -> str:
    return "" if cell in MISSING else cell.strip().lower()


def _has_role(recipe: Recipe, table: str, title: str) -> bool:
    return any(column.table == table and plain(column.title) == title for column in recipe.columns)
