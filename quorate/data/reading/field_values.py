"""Finds the images of a recipe, and the values that a field has for them."""

import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property
from itertools import chain
from pathlib import Path
from typing import TypeVar

from quorate.data.findings import left_out
from quorate.data.reading.cells import MARKS, MISSING, NO_LABEL, are_marks
from quorate.data.reading.class_folders import find_in_class_folders
from quorate.data.reading.fields import (
    MAIN,
    Beside,
    Column,
    Flags,
    Placeholder,
    Selection,
    Source,
    columns_in,
    fits_pattern,
    parse_field,
    parts_of_field,
)
from quorate.data.reading.file_tree import FileTree, list_files
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.layouts import FoundImages, find_by_layout, match_layout, split_names
from quorate.data.reading.path_fields import PathValues, Place
from quorate.data.reading.path_patterns import Fields, class_name, joined_names
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.row_images import Matching
from quorate.data.reading.tables import (
    Join,
    TableFile,
    TableRow,
    check_column,
    open_by_columns,
    plain,
    table_files,
)
from quorate.schemas.collected_errors import raise_or_skip
from quorate.schemas.errors import DataError

T = TypeVar("T")

CHECKED_FIRST = 1000
"""Rows whose files are looked for before the other rows are read."""


class FieldValues:
    """The fields of the images of an index. joins: how each table is joined, by its path. Methods raise DataError.

    tables: those that were read so far. matching: how the rows of a table find their images; None searches by name.
    """

    def __init__(
        self,
        index: ImageIndex,
        joins: Mapping[str, Join],
        main: JoinedTable | None = None,
        matching: Callable[[str], Matching] | None = None,
    ) -> None:
        self.index, self._joins = index, joins
        self._matching = matching
        self.tables = {MAIN: main} if main else {}

    def table(self, name: str) -> JoinedTable:
        """One of the tables. It is read only once."""
        if name not in self.tables:
            join = self._joins[name]
            values = self.of(parse_field(join.matches, self._joins)) if join.matches else ()
            matching = self._matching(name) if self._matching else "name"
            self.tables[name] = JoinedTable(join, self.index, values=values, matching=matching).read(name)
        return self.tables[name]

    def of(self, field: Source) -> list[str]:
        """The value of each image; empty if it has none or several."""
        return [values[0] if len(values) == 1 else "" for values in self.all_of(field)]

    def all_of(self, field: Source) -> Sequence[Sequence[str]]:
        """The values of each image. It has several if its rows disagree."""
        match field:
            case Place():
                return [(value,) if value else () for value in self._paths.at(field)]
            case Column():
                name, missing = plain(field.title), {"", *MISSING}
                return self.from_rows(field, lambda rows: sorted({row.cell(name) for row in rows} - missing))
            case Placeholder():
                return self._of_placeholder(field.name)
            case Selection():
                return self._selected(field)
        return self._combined(parts_of_field(field))

    def from_rows(self, field: Column | Flags, read: Callable[[Sequence[TableRow]], T]) -> list[T]:
        """What a function makes of each image's rows in the table of a field."""
        columns = columns_in(field)
        table = self.table(columns[0].table)
        for column in columns:
            if column.title:
                check_column(table.files, column.title)
        rows = [table.rows.get(path, ()) for path in self.index.images]
        distinct = {id(own): own for own in rows}  # the images of one patient may share many rows
        results = {key: read(own) for key, own in distinct.items()}
        return [results[id(own)] for own in rows]

    @cached_property
    def _paths(self) -> PathValues:
        return PathValues(list(self.index.images))

    def _of_placeholder(self, name: str) -> Sequence[Sequence[str]]:
        def value(fields: Fields) -> str:
            return class_name(fields) if name == "class" and "subclass" in fields else fields.get(name, "")

        if MAIN in self.tables and value(self.tables[MAIN].files[0].fields):
            return self.from_rows(Column(MAIN), lambda rows: sorted({value(row.table.fields) for row in rows}))
        return [(text,) if text else () for text in map(value, self.index.images.values())]

    def _selected(self, selection: Selection) -> list[list[str]]:
        values = self.all_of(selection.field)
        known, chosen = set(chain(*values)), set[str]()
        for pattern in [selection.values] if selection.values in known else selection.values.split(","):
            fitting = {value for value in known if fits_pattern(value, pattern)}
            if not fitting:
                hint = f"it has {', '.join(sorted(known)[:6])}"
                raise_or_skip(DataError(f"{selection.field} has no value {pattern!r}", hint=hint))
            chosen |= fitting
        return [[value for value in own if value in chosen] for own in values]

    def _combined(self, parts: Sequence[Source]) -> list[Sequence[str]]:
        """The values of several fields as one text. Columns with a mark for one class each give their titles."""
        rows = list(zip(*map(self.of, parts), strict=True))
        titles = [column.title for column in columns_in(*parts)]
        if len(titles) == len(parts) and are_marks(set(chain(*rows))):
            texts = {row: _marked(titles, row) for row in set(rows)}
        else:
            texts = {row: joined_names(row) if all(row) else "" for row in set(rows)}
        single = [[texts[row]] if texts[row] else [] for row in rows]
        longest = (max(own, key=len) for own in zip(*map(self.all_of, parts), strict=True))
        return [several if len(several) > 1 else own for own, several in zip(single, longest, strict=True)]


def _marked(titles: Sequence[str], cells: Sequence[str]) -> str:
    """The columns that say yes. A row that says no to all is a class too, unlike one with empty cells."""
    names = [title for title, cell in zip(titles, cells, strict=True) if MARKS.get(cell.lower(), True)]
    return " and ".join(names) or ("none of these" if all(cells) else "")


def open_main_tables(recipe: Recipe) -> list[TableFile]:
    """The files of a recipe's main table; none for folders. Raises DataError."""
    if not recipe.file:
        return []
    join = recipe.tables[MAIN]
    titles = [own.title for own in recipe.columns if own.table == MAIN and own.title not in recipe.flags]
    wanted = [join.key[-1:], recipe.flags, *([title] for title in titles)]
    files = table_files(recipe.file, join.skip_tables)
    return [open_by_columns(file, fields, join, wanted, is_lenient=recipe.lenient) for file, fields in files.items()]


def find_images(recipe: Recipe) -> tuple[FoundImages, FieldValues]:
    """The images that a recipe lists, and their fields. Raises DataError.

    If there are side tables, the other images under the root have fields too, so that they take their own rows.
    """
    root, main = recipe.root or Path(), None
    has_side_tables = bool(recipe.tables.keys() - {MAIN})
    needs_tree = recipe.root and (has_side_tables or not recipe.has_usual_folders)
    tree = list_files(root, recipe.exclude) if needs_tree else FileTree(root)
    if recipe.file:
        index = ImageIndex(root, match_layout(tree, recipe.layout) if recipe.root else {})
        files = open_main_tables(recipe)
        if recipe.on_unreadable == "fail":
            _check_first_rows(recipe, index, files[0])
        main = JoinedTable(recipe.tables[MAIN], index, "main", matching=recipe.matching(MAIN)).add(files)
        if recipe.old and recipe.old.needs_layout:
            for path in set(tree.images) - index.images.keys():
                main.rows.pop(path, None)
        found = _listed_by(main, index, tree)
    elif recipe.has_usual_folders:
        found = find_in_class_folders(root, recipe.domains, recipe.expect, recipe.exclude)
    else:
        read = tuple(own.suffix for own in recipe.roles.get("caption", ()) if isinstance(own, Beside))
        unread = [path for path in tree.others if not path.endswith(read)]
        found = find_by_layout(replace(tree, others=unread), recipe.layout)
    others: dict[str, Fields] = {path: {} for path in tree.images if has_side_tables and path not in found.images}
    return found, FieldValues(ImageIndex(root, {**found.images, **others}), recipe.tables, main, recipe.matching)


def _check_first_rows(recipe: Recipe, index: ImageIndex, file: TableFile) -> None:
    """Raise DataError if none of the first rows names a file. They are probably ids, or paths of another machine."""
    if recipe.root and recipe.matching(MAIN) == "ask":  # the whole table is asked about
        return
    first = replace(file, most_rows=CHECKED_FIRST)
    rows = JoinedTable(recipe.tables[MAIN], index, "main", matching=recipe.matching(MAIN)).add([first]).rows
    label = plain(recipe.main_column("class"))
    paths = [path for path, own in rows.items() if own[0].cell(label) not in NO_LABEL]
    if len(paths) > 1 and not any(os.path.lexists(index.root / path) for path in paths):
        message = f"{rows[paths[0]][0].at}there is no {index.root / paths[0]}, and the next rows name no files either"
        raise DataError(message, hint="set data.params.root to the folder with the images")


def _listed_by(main: JoinedTable, index: ImageIndex, tree: FileTree) -> FoundImages:
    unlisted = [path for path in tree.images if path not in main.rows]
    findings = left_out([path for path in unlisted if path in index.images], "not in the table")
    findings += left_out([path for path in unlisted if path not in index.images], "outside the layout")
    parts = split_names([file.fields for file in main.files]) or split_names(list(index.images.values()))
    return FoundImages({path: index.images.get(path, {}) for path in main.rows}, parts, findings)
