"""The functions that read tables before there were recipes."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from quorate.data.datasets.csv import Csv
from quorate.data.images import Images, OnUnreadable
from quorate.data.reading import image_index
from quorate.data.reading.fields import MAIN
from quorate.data.reading.file_tree import list_files
from quorate.data.reading.layouts import match_layout
from quorate.data.reading.loader import load_images
from quorate.data.reading.old_keys import TARGETS, ColumnKey, Titles, default_titles, find_in_table
from quorate.data.reading.other_sources import refuse_url
from quorate.data.reading.path_patterns import Fields, literal
from quorate.data.reading.table_paths import TablePaths
from quorate.data.reading.tables import check_column, plain
from quorate.infra.formats.tables import Table
from quorate.schemas.errors import DataError
from quorate.schemas.objective import Objective

Column = ColumnKey
CHECKED_FIRST = 1000


class ImageIndex(image_index.ImageIndex):
    """An index that also knows the images outside its layout. patterns: `layout` and `exclude`, if they are known."""

    def __init__(self, root: Path, images: Mapping[str, Fields], outside: Sequence[str] = ()) -> None:
        super().__init__(root, images)
        self.outside = outside
        self.patterns: dict[str, Sequence[str]] = {}

    def find(self, text: str, known: Fields, at: str = "") -> str | None:
        """The one image that a text means, or None. Raises DataError if it means several. at: begins that message."""
        found = self.candidates(text, known)
        if len(found) > 1:
            raise image_index.ambiguous_name(text, found, at)
        return found[0] if found else None


class TableFiles:
    """Finds the images of one table. fields: what the table's own path says. index: the images under a root."""

    def __init__(self, table: Path, fields: Fields, index: ImageIndex | None) -> None:
        self.paths, self._fields, self._index = TablePaths(table.parent), fields, index

    def find(self, text: str, at: str) -> tuple[Path, Fields]:
        """The file that a cell means, whether it exists or not, and what paths say about it. Raises DataError."""
        if self._index and (found := self._index.find(text, self._fields, at)):
            return self._index.root / found, {**self._index.images[found], **self._fields}
        if "://" in text:
            refuse_url(text, at)
        return self._index.root / text if self._index else self.paths.find(text), self._fields


@dataclass(frozen=True)
class ImageTable:
    """A table with the indices of its columns: `places` by their keys, and `flags` by their classes."""

    text: Table
    places: Mapping[Column, int]
    ignored: tuple[str, ...]
    width: int
    flags: Mapping[str, int]
    objective: Objective
    has_header: bool = True


def index_images(root: Path, layout: Sequence[str] = (), exclude: Sequence[str] = ()) -> ImageIndex:
    """The images under a root that match a layout, or all. Raises DataError."""
    tree = list_files(root, exclude)
    matched = match_layout(tree, layout)
    index = ImageIndex(root, matched, [path for path in tree.images if path not in matched])
    index.patterns = {"layout": layout, "exclude": exclude}
    return index


def open_image_table(
    file: Path, columns: Titles, encoding: str | None = None, label_columns: Sequence[str] = (), *, header: bool = True
) -> ImageTable:
    """The table in a file, with its columns found. Raises DataError."""
    params = _params(file=file, encoding=encoding, label_columns=tuple(label_columns), header=header)
    recipe = params.model_copy(update={"columns": {"path": columns.get("path")}}).recipe(opens_tables=False)
    table, titles = find_in_table(file, recipe.tables[MAIN], default_titles(recipe, columns), label_columns)
    for title in label_columns:
        check_column([table], title)
    ignored = table.unused_columns([*titles.values(), *label_columns])
    return ImageTable(
        text=table.text,
        places={key: table.columns[plain(title)] for key, title in titles.items()},
        ignored=tuple(title if header else title.removeprefix("column") for title in ignored),
        width=len(table.header),
        flags={title: table.columns[plain(title)] for title in label_columns},
        objective=next((TARGETS[key] for key in titles if key in TARGETS), "multi_label"),
        has_header=header,
    )


def read_table(
    file: Path,
    on_unreadable: OnUnreadable = "fail",
    columns: Titles | None = None,
    encoding: str | None = None,
    classes: Mapping[str, str] | None = None,
    *,
    index: ImageIndex | None = None,
    has_labels: bool = True,
    **options: Any,
) -> Images:
    """The images of a table. options: other parameters of the data set `csv`. Raises DataError."""
    if index:
        options |= {"root": index.root, **(index.patterns or _patterns(index))}
    options |= {"on_unreadable": on_unreadable, "columns": columns, "encoding": encoding, "classes": classes}
    layout = tuple(options.pop("layout", ()))
    params = _params(file=file, layout=() if has_labels else layout, **options)  # `{class}` would hide the labels
    return load_images(replace(params.recipe(), layout=layout))


def _params(**values: Any) -> Csv.Params:
    """Parameters without the checks for experiments, which these functions never made."""
    if unknown := values.keys() - Csv.Params.model_fields:
        raise TypeError(f"unexpected keyword argument {min(unknown)!r}")
    given: dict[str, Any] = {name: tuple(own) if isinstance(own, list) else own for name, own in values.items()}
    return Csv.Params.model_construct(**{name: own for name, own in given.items() if own is not None})


def _patterns(index: ImageIndex) -> dict[str, Sequence[str]]:
    """The patterns that give an index that a program has built itself. Raises DataError."""
    tree = list_files(index.root)
    layout = sorted({_pattern(path, fields) for path, fields in index.images.items()})
    matched = match_layout(tree, layout)
    if any(matched.get(path, {}) != fields for path, fields in index.images.items()):
        raise DataError("the fields of the index are not in its paths", hint="add them to the table as columns")
    return {"layout": layout, "exclude": [f"./{literal(path)}" for path in matched if path not in index.images]}


def _pattern(path: str, fields: Fields) -> str:
    pattern = literal(path)
    for name, text in fields.items():
        pattern = re.sub(rf"(?<![^\W_])(?<!{{){re.escape(text)}(?![^\W_])", f"{{{name}}}", pattern, count=1)
    return "/".join(name if "{" in name else "*" for name in pattern.split("/"))
