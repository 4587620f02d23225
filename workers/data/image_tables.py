"""Images that a table lists: their files and classes, and if there are columns for them domains, clients and a split.

Each error is a DataError that names the row as a spreadsheet numbers it. `infra.tables` reads the table.
"""

import gc
import os
import re
import unicodedata
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from difflib import get_close_matches
from itertools import islice
from pathlib import Path
from typing import Any, Literal, get_args

from pydantic import TypeAdapter, ValidationError

from quorate.infra.tables import Table, open_table
from quorate.schemas.base import Label, Shown
from quorate.schemas.collected_errors import ErrorCollector
from quorate.schemas.errors import DataError
from quorate.schemas.names import matching_name
from quorate.schemas.objective import Objective
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.data.decoding import SUFFIXES
from quorate.workers.data.image_folders import part_named
from quorate.workers.data.image_texts import build_with_texts, parse_caption, parse_flag, parse_list, split_labels
from quorate.workers.data.images import NO_DOMAIN, Images, ListedImage, OnUnreadable, Part, build_images, check_files

Column = Literal["path", "label", "domain", "client", "split", "labels", "caption"]
COLUMNS: tuple[Column, ...] = get_args(Column)
REQUIRED = COLUMNS[:2]
TARGETS: dict[Column, Objective] = {"label": "single_label", "labels": "multi_label", "caption": "captions"}
"""The columns that say what an image shows. One is read: that which the user names, else the first that exists."""

MISSING = {"nan", "NaN", "<NA>", "#N/A", "#REF!", "#VALUE!", "#NAME?", "#DIV/0!", "#NUM!", "#NULL!"}
"""What programs write for a missing value."""
MAYBE_MISSING = {"NA", "na", "N/A", "n/a", "NULL", "Null", "null", "None", "NAN", "\\N", "?", "-", "."}
"""What R, databases and people write for one. These may also be real names."""

CHECKED_FIRST = 1000
"""Rows whose files are checked before the other rows are parsed."""

_TYPES: dict[str, tuple[TypeAdapter[Any], str]] = {
    "path": (TypeAdapter(Shown), "a file"),
    "label": (TypeAdapter(Label), "the name of a class"),
    "domain": (TypeAdapter(Label), "the name of a domain"),
    "client": (TypeAdapter(Label), "the name of a client"),
    "split": (TypeAdapter(Part), f"one of {', '.join(get_args(Part))}"),
}


def read_table(
    file: Path,
    on_unreadable: OnUnreadable = "fail",
    columns: Mapping[Column, str | None] | None = None,
    encoding: str | None = None,
    classes: Mapping[str, str] | None = None,
    *,
    separator: str | None = None,
    label_columns: Sequence[str] = (),
) -> Images:
    """The images of a table, sorted by domain, class and path.

    A row names the columns; relative paths start at the file's folder. on_unreadable: as in `read_folder`. columns: the
    table's own names for columns, or null for one that it does not have. encoding: of a text without a byte-order mark;
    null is UTF-8. classes: names for labels. separator: between several labels in a cell. label_columns: those with 0
    or 1 for a class each. Raises DataError, also for a file with one label that is listed twice.
    """
    table = open_image_table(file, columns or {}, encoding, label_columns)
    rows = _rows(table, separator)
    first = list(islice(rows, CHECKED_FIRST))
    if first and on_unreadable == "fail":
        check_files(first, file, on_unreadable)  # report paths that are all wrong before a million rows are parsed
    with _without_garbage_collection():
        listed = _renamed([*first, *rows], classes or {}, file)
    if not listed:
        raise DataError(f"{file} lists no images", hint=f"add a row for each, below the header {','.join(REQUIRED)}")
    if not table.text.ended:
        _refuse_truncated(listed, table)
    notes = (f"ignored columns of {file}: {', '.join(table.ignored)}",) if table.ignored else ()
    if table.objective != "single_label":
        return replace(build_with_texts(listed, table.objective, file, on_unreadable), notes=notes)
    readable, skipped = check_files(listed, file, on_unreadable)
    return replace(build_images(sorted(readable, key=_order), sorted(skipped)), notes=notes)


@contextmanager
def _without_garbage_collection() -> Iterator[None]:
    """Rows have no reference cycles, but looking for them takes a third of the time for a million rows."""
    enabled = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        if enabled:
            gc.enable()


@dataclass(frozen=True)
class ImageTable:
    """A table whose columns are known. places: the index of each of our columns. ignored: names of the others.

    flags: the index of the column of each class, if there are such columns.
    """

    text: Table
    places: Mapping[Column, int]
    ignored: tuple[str, ...]
    width: int
    flags: Mapping[str, int]
    objective: Objective


def open_image_table(
    file: Path, columns: Mapping[Column, str | None], encoding: str | None = None, label_columns: Sequence[str] = ()
) -> ImageTable:
    """The table in a file, with its columns found in the header. Raises DataError."""
    names = {column: _plain(name) for column in COLUMNS if (name := columns.get(column, column)) is not None}
    targets = {column: names.pop(column) for column in TARGETS if column in names}
    targets = {column: name for column, name in targets.items() if column in columns} or targets
    wanted, one_of = set(names.values()), set(map(_plain, label_columns) if label_columns else targets.values())

    def fit(cells: Sequence[str]) -> int:
        found = set(map(_plain, cells))
        return len(wanted & found) + bool(one_of & found)

    table = open_table(file, fit, encoding, len(REQUIRED))
    header = next((cells for _, cells in table.rows(table.top)), [])
    plain, at = [_plain(cell) for cell in header], f"{file}: row {table.top}: "
    target: Column = max(targets, key=lambda column: targets[column] in plain, default="label")
    names |= {} if label_columns else {target: targets.get(target, target)}
    names = {column: names[column] for column in COLUMNS if column in names}
    if twice := next((name for name in (*names.values(), *map(_plain, label_columns)) if plain.count(name) > 1), None):
        raise DataError(f"{at}column {twice!r} is there twice")
    if missing := next((name for name in label_columns if _plain(name) not in plain), None):
        raise DataError(f"{at}no column {missing!r}", hint=suggestion(missing, header))
    places = {column: plain.index(name) for column, name in names.items() if name in plain}
    flags = {name: plain.index(_plain(name)) for name in label_columns}
    used = {*places.values(), *flags.values()}
    ignored = tuple(cell for i, cell in enumerate(header) if cell and i not in used)
    for column, name in names.items():
        if column not in places:
            _refuse_missing_column(column, name, ignored, at)
    return ImageTable(table, places, ignored, len(header), flags, "multi_label" if flags else TARGETS[target])


def _refuse_missing_column(column: Column, name: str, others: Sequence[str], at: str) -> None:
    """Refuse a header without a required column, or with a misspelt one. Raises DataError."""
    plain = {_plain(other): other for other in others}
    is_required = column in (*REQUIRED, *TARGETS)
    near = get_close_matches(name, plain, n=1, cutoff=0.6 if is_required else 0.82)
    if near:
        other = shorten(plain[near[0]])
        hint = f"did you mean {other!r}? Then rename it, or set `columns: {{{column}: {other}}}`"
        hint += "" if is_required else f", or `{column}: null` if it is something else"
        raise DataError(f"{at}no column {name!r}", hint=hint)
    if is_required:
        hint = "add a row above the images that names the columns"
        if others and not any(
            suffix in other.lower() for other in others for suffix in SUFFIXES
        ):  # else it is an image
            example = f"`columns: {{{column}: {shorten(others[0], 20)}}}`"
            hint = f"say which of these it is, e.g. {example}: {shorten(', '.join(others), 200)}"
        raise DataError(f"{at}no column {name!r}", hint=hint)


def _rows(table: ImageTable, separator: str | None) -> Iterator[ListedImage]:
    """The rows below the header. Raises DataError for all rows that are wrong.

    A file may be listed only once, or it could be both trained on and tested on. With several labels or
    captions its rows are joined later, and a row gives an image for each of its texts.
    """
    paths, seen, problems = TablePaths(table.text.file.parent), set[str](), ErrorCollector()
    known: dict[Column, dict[str, Any]] = {column: {} for column in table.places}
    for number, cells in table.text.rows(table.text.top + 1):
        at = f"{table.text.file}: row {number}: "
        try:
            image = _image(cells, table, known, paths, at)
            _refuse_swallowed_rows(cells, table, paths, at)
            texts = None if table.objective == "single_label" else _texts(cells, table, separator, at)
            if texts is None and str(image.path) in seen:
                raise DataError(f"{at}{image.path} is listed twice")
        except DataError:
            with problems.collecting():
                raise
            continue
        seen.add(str(image.path))
        yield from [image] if texts is None else (image._replace(label=text) for text in texts or [""])
    problems.raise_errors()


def _texts(cells: Sequence[str], table: ImageTable, separator: str | None, at: str) -> list[str]:
    """The labels or captions in one row. Raises DataError."""
    if table.flags:
        return [name for name, i in table.flags.items() if parse_flag("".join(cells[i : i + 1]), name, at)]
    if table.objective == "multi_label":
        return [parse_cell("label", name, at) for name in split_labels(cells[table.places["labels"]], separator, at)]
    cell = cells[table.places["caption"]]
    captions = parse_list(cell)
    return [parse_cell("caption", text, at) for text in ([cell] if captions is None else captions or [""])]


def _image(
    cells: list[str], table: ImageTable, known: Mapping[Column, dict[str, Any]], paths: "TablePaths", at: str
) -> ListedImage:
    """The image in one row. known: checked cells of each column, because all but paths occur many times."""
    if len(cells) != table.width and (any(cells[table.width :]) or len(cells) <= max(table.places.values())):
        hint = f"a cell that contains {table.text.separator!r} needs quotation marks"
        raise DataError(f"{at}{len(cells)} cells for {table.width} columns", hint=hint)
    values: dict[str, Any] = {}
    for column, i in table.places.items():
        text = cells[i]
        if column == "path":
            values[column] = paths.find(parse_cell(column, text, at))
        elif column not in ("labels", "caption"):
            values[column] = known[column].get(text) or known[column].setdefault(text, parse_cell(column, text, at))
    domain = values.get("domain", NO_DOMAIN)
    return ListedImage(domain, values.get("label", ""), values["path"], values.get("client"), values.get("split"), at)


def _refuse_swallowed_rows(cells: Sequence[str], table: ImageTable, paths: "TablePaths", at: str) -> None:
    """Refuse a cell that contains the rows below it, between one stray quotation mark and the next. Raises DataError.

    A note of several lines is allowed: at most one of its lines names an image.
    """
    text, place = table.text.separator.join(cells), table.places["path"]
    if "\n" not in text and "\r" not in text:
        return
    lines = [line.split(table.text.separator) for line in text.splitlines()]
    named = [path for line in lines if (path := "".join(line[place : place + 1]).strip())]
    if sum(os.path.isfile(paths.find(path)) for path in named) > 1:
        hint = "a quotation mark within a cell is written twice"
        raise DataError(f"{at}a quotation mark opens a cell here that also contains the rows below", hint=hint)


def _refuse_truncated(listed: Sequence[ListedImage], table: ImageTable) -> None:
    """Refuse a last row that seems to end within a name: it is the beginning of another, and occurs only here."""
    last = next((column for column, i in table.places.items() if i == table.width - 1), None)
    last = "label" if last == "labels" else last
    if last not in ("label", "domain", "client"):
        return
    *others, name = (getattr(image, last) for image in listed)
    if name and name not in others and (longer := next((other for other in others if other.startswith(name)), None)):
        hint = f"if the file is complete, end the row with a line end; else the name may have been {shorten(longer)!r}"
        raise DataError(f"{listed[-1].at}the file ends in {shorten(name)!r}, which no other row has", hint=hint)


def parse_cell(column: str, text: str, at: str) -> Any:
    """The checked value of a cell in one of the COLUMNS. at: the beginning of an error message. Raises DataError."""
    if not text:
        raise DataError(f"{at}no {column}")
    if text in MISSING and column != "path":
        raise DataError(f"{at}no {column}: {text} stands for a missing value", hint="fill it in, or leave the row out")
    if column == "path" and len(text) <= 256 and text.isprintable():
        return text  # nearly all paths: the validation below takes most of the time for a long table
    if column == "caption":
        return parse_caption(text, at)
    kind, needed = _TYPES[column]
    try:
        return kind.validate_python(part_named(text) if column == "split" else text)
    except ValidationError:
        broken = "; a quotation mark that opens a cell here ends it in another row" if "\n" in text else ""
        raise DataError(f"{at}{column} {shorten(text)!r} is not {needed}{broken}") from None


def _renamed(listed: list[ListedImage], classes: Mapping[str, str], file: Path) -> list[ListedImage]:
    """The images with the given names for labels. Raises DataError for a name that is not a label."""
    labels = {image.label for image in listed}
    names, renamed = _whole_numbers(labels), dict[str, str]()
    for key, name in classes.items():
        label = matching_name(key, labels) or matching_name(f"{key}.0", labels)
        if label is not None:
            renamed[names.get(label, label)] = name
        elif not matching_name(name, labels):  # else the labels have the right names already
            raise DataError(f"{file}: classes: {key!r} is not a label", hint=suggestion(key, sorted(labels)))
    names |= {label: renamed[whole] for label in labels if (whole := names.get(label, label)) in renamed}
    domains = _whole_numbers({image.domain for image in listed})
    clients = _whole_numbers({image.client for image in listed if image.client is not None})
    if not (names or domains or clients):
        return listed
    return [
        image._replace(
            label=names.get(image.label, image.label),
            domain=domains.get(image.domain, image.domain),
            client=clients.get(image.client, image.client) if image.client is not None else None,
        )
        for image in listed
    ]


def _whole_numbers(names: Collection[str]) -> dict[str, str]:
    """`1` for `1.0` if both occur: programs write a column of numbers with decimals as soon as one value is missing."""
    return {name: name[:-2] for name in names if re.fullmatch(r"-?[0-9]+\.0", name) and name[:-2] in names}


def _order(image: ListedImage) -> tuple[str, str, str]:
    """Sorts by domain, class and path. Paths sort like Path objects, folder by folder, but much faster."""
    return image.domain, image.label, str(image.path).replace(os.sep, "\0")


def _plain(name: str) -> str:
    """A column name without differences that readers overlook: case, width and the number of spaces."""
    return " ".join(unicodedata.normalize("NFKC", name).casefold().split())


class TablePaths:
    """Finds the files that a table's paths mean on this machine. Opens none.

    Tables are written on one system and read on another: with backslashes, `~`, or ü as two characters. A path that
    exists as it is written is always taken so.
    """

    def __init__(self, folder: Path) -> None:
        self.folder = str(folder)
        self._parents: dict[str, Path] = {}

    def find(self, text: str) -> Path:
        """The path of a file, without `.` and `..`, whether it exists or not."""
        if not text.isascii() or "\\" in text or text[0] == "~":
            text = self._local_spelling(text)
        parent, _, name = text.rpartition("/")
        if name in ("", ".", ".."):
            parent, name = text, ""
        folder = self._parents.get(parent)  # a known parent halves the time, which matters for a million paths
        if folder is None:
            path = os.path.join(self.folder, parent or ("/" if text.startswith("/") else ""))
            folder = self._parents[parent] = Path(_without_dots(path))
        return folder / name

    def _local_spelling(self, text: str) -> str:
        """The path as it is written if that exists, else as another system would write it."""
        slashed = os.path.expanduser(text.replace("\\", "/"))
        spellings = [text, *(unicodedata.normalize(form, slashed) for form in ("NFC", "NFD")), slashed]
        return next((s for s in spellings if os.path.lexists(os.path.join(self.folder, s))), slashed)


def _without_dots(folder: str) -> str:
    """A folder's path without `..`, which after a symbolic link leads elsewhere than the text says."""
    plain = os.path.normpath(folder)
    try:
        return plain if os.path.samefile(plain, folder) else os.path.realpath(folder)
    except OSError:
        return os.path.realpath(folder) if os.path.isdir(folder) else plain
