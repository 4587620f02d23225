"""Finds the columns of a table of images: by their names, or by their numbers."""

import re
import unicodedata
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from difflib import get_close_matches
from itertools import islice
from pathlib import Path
from typing import Literal, Self, get_args

from quorate.infra.formats.tables import WITH_SPACES, Table, open_table
from quorate.schemas.errors import DataError
from quorate.schemas.objective import Objective
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.data.reading.image_texts import FLAGS
from quorate.workers.pixels.decoding import SUFFIXES

Column = Literal["path", "label", "domain", "client", "split", "labels", "caption", "group"]
COLUMNS: tuple[Column, ...] = get_args(Column)
REQUIRED = COLUMNS[:2]
TARGETS: dict[Column, Objective] = {"label": "single_label", "labels": "multi_label", "caption": "captions"}
"""The columns that say what an image shows. One is read: that which the user names, else the first that exists."""

GROUP_NAME = re.compile(
    r"((patient|pat|pt|subject|person|case|lesion|study|exam|accession|video|clip|part|serial|specimen|slide|sample"
    r"|lot|wafer|module)(id|no|nr|num|number|uid|instanceuid|name|code)?|mrn|pid|group(id)?)"
)
"""Names of columns that say which patient, part or video an image shows, without separators."""

MISSING = {"nan", "NaN", "<NA>", "#N/A", "#REF!", "#VALUE!", "#NAME?", "#DIV/0!", "#NUM!", "#NULL!"}
"""What programs write for a missing value."""

NO_LABEL = {"", "nan", "NaN", "<NA>", "#N/A", "unlabeled", "unlabelled", "Unlabeled", "Unlabelled"}
"""The cells of images that have no label yet. Others of MISSING show that a formula is broken."""

SAMPLE = 100
"""Rows that are looked at for a hint."""


@dataclass(frozen=True)
class ImageTable:
    """A table whose columns are known. places: the index of each of our columns. ignored: names of the others.

    flags: the index of the column of each class, if there are such columns. has_header: a row names the columns.
    """

    text: Table
    places: Mapping[Column, int]
    ignored: tuple[str, ...]
    width: int
    flags: Mapping[str, int]
    objective: Objective
    has_header: bool = True
    folders: tuple[int, ...] = ()

    def with_folders(self, names: Sequence[str]) -> Self:
        """The table, in which these columns name folders above each image. Raises DataError."""
        if not names:
            return self
        header = next(self.text.rows(self.text.top))[1] if self.has_header else [""] * self.width
        indices = column_indices(header)
        if missing := next((name for name in names if plain(name) not in indices), None):
            raise DataError(f"{self.text.file}: no column {missing!r}", hint=suggestion(missing, header))
        ignored = tuple(name for name in self.ignored if plain(name) not in map(plain, names))
        return replace(self, folders=tuple(indices[plain(name)] for name in names), ignored=ignored)

    def folders_in(self, cells: Sequence[str]) -> list[str]:
        """The folders that a row names."""
        return [cells[place] for place in self.folders if place < len(cells)]


def open_image_table(
    file: Path,
    columns: Mapping[Column, str | None],
    encoding: str | None = None,
    label_columns: Sequence[str] = (),
    *,
    header: bool = True,
    has_labels: bool = True,
    may_lack_flags: bool = False,
) -> ImageTable:
    """The table in a file, with its columns found. Without a header they are path and label. Raises DataError."""
    defaults: dict[Column, str | None] = {"group": None}  # a column of this name often means something else
    if not header:
        defaults |= {"path": "1"} if label_columns or columns.keys() & TARGETS else {"path": "1", "label": "2"}
    columns = {**defaults, **columns}
    names = {column: plain(name) for column in COLUMNS if (name := columns.get(column, column)) is not None}
    targets = {column: names.pop(column) for column in TARGETS if column in names}
    targets = ({column: name for column, name in targets.items() if column in columns} or targets) if has_labels else {}
    wanted, one_of = set(names.values()), set(map(plain, label_columns) if label_columns else targets.values())

    def fit(cells: Sequence[str]) -> int:
        found = column_indices(cells if header else [""] * len(cells)).keys()
        return len(wanted & found) + bool(one_of & found)

    table = open_table(file, fit, encoding, len(REQUIRED), WITH_SPACES)
    cells = next((cells for _, cells in table.rows(table.top)), [])
    if not header:
        table, cells = replace(table, top=1), [str(i + 1) for i in range(len(cells))]
    target: Column = max(targets, key=lambda column: targets[column] in column_indices(cells), default="label")
    names |= {} if label_columns or not has_labels else {target: targets.get(target, target)}
    if may_lack_flags and not all(map(str.isdecimal, set(label_columns) - set(cells))):
        # tools write only the classes that occur in a part of the split
        label_columns = [name for name in label_columns if plain(name) in map(plain, cells)] or label_columns
    places, flags = _places(table, cells, {c: names[c] for c in COLUMNS if c in names}, label_columns)
    ignored = _others(cells, [*places.values(), *flags.values()])
    return ImageTable(table, places, ignored, len(cells), flags, "multi_label" if flags else TARGETS[target], header)


def plain(name: str) -> str:
    """A column name without differences that readers overlook: case, width and the number of spaces."""
    return " ".join(unicodedata.normalize("NFKC", name).casefold().split())


def is_group_name(name: str) -> bool:
    """Whether a column's name suggests that it says which patient, part or video an image shows."""
    return bool(GROUP_NAME.fullmatch(re.sub(r"[\W_]+", "", plain(name))))


def flag_columns(header: Sequence[str], rows: Sequence[Sequence[str]]) -> list[str]:
    """The named columns that have 0 or 1 in all these rows."""
    return [name for i, name in enumerate(header) if name and all("".join(r[i : i + 1]).lower() in FLAGS for r in rows)]


def column_indices(header: Sequence[str]) -> dict[str, int]:
    """The index of each column by its name, and by its number from 1 unless that is the name of another."""
    return {str(i + 1): i for i in range(len(header))} | {plain(cell): i for i, cell in enumerate(header)}


def whole_numbers(names: Collection[str]) -> dict[str, str]:
    """`1` for `1.0` if both occur: programs write a column of numbers with decimals as soon as one value is missing."""
    return {name: name[:-2] for name in names if re.fullmatch(r"-?[0-9]+\.0", name) and name[:-2] in names}


def _others(header: Sequence[str], used: Iterable[int]) -> tuple[str, ...]:
    used = set(used)
    return tuple(cell for i, cell in enumerate(header) if cell and i not in used)


def _places(
    table: Table, header: Sequence[str], names: Mapping[Column, str], label_columns: Sequence[str]
) -> tuple[dict[Column, int], dict[str, int]]:
    """The indices of our columns, and of those for one class each. Raises DataError."""
    indices, cells, at = column_indices(header), [plain(cell) for cell in header], f"{table.file}: row {table.top}: "
    if twice := next((name for name in (*names.values(), *map(plain, label_columns)) if cells.count(name) > 1), None):
        raise DataError(f"{at}column {twice!r} is there twice")
    if missing := next((name for name in label_columns if plain(name) not in indices), None):
        raise DataError(f"{at}no column {missing!r}", hint=suggestion(missing, header))
    places = {column: indices[name] for column, name in names.items() if name in indices}
    flags = {name: indices[plain(name)] for name in label_columns}
    others = _others(header, [*places.values(), *flags.values()])
    for column, name in names.items():
        if column not in places and (hint := _hint(table, header, column, name, others)):
            raise DataError(f"{at}no column {name!r}", hint=hint)
    return places, flags


def _hint(table: Table, header: Sequence[str], column: Column, name: str, others: Sequence[str]) -> str:
    """What to do about a missing column. Empty if it is neither required nor misspelt."""
    by_name = {plain(other): other for other in others}
    is_required = column in (*REQUIRED, *TARGETS, "group")
    if near := get_close_matches(name, by_name, n=1, cutoff=0.6 if is_required else 0.82):
        other = shorten(by_name[near[0]])
        hint = f"did you mean {other!r}? Then rename it, or set `columns: {{{column}: {other}}}`"
        return hint + ("" if is_required else f", or `{column}: null` if it is something else")
    if not is_required:
        return ""
    if not others or any(suffix in other.lower() for other in others for suffix in SUFFIXES):  # it is an image
        return "add a row above the images that names the columns, or set `header: false`"
    rows = [cells for _, cells in islice(table.rows(table.top + 1), SAMPLE)] if column == "label" else []
    if rows and len(flags := flag_columns(header, rows)) > 1:
        listed = shorten(", ".join(flags), 200)
        return f"for a column per class set `label_columns: [{listed}]`, and `one_hot: true` if each image has one"
    example = f"`columns: {{{column}: {shorten(others[0], 20)}}}`"
    return f"say which of these it is, e.g. {example}: {shorten(', '.join(others), 200)}"
