"""Reads the table of a review, and the record beside it of what the source said when the table was written."""

import os
from collections.abc import Collection, Iterable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from functools import cache
from pathlib import Path
from typing import NamedTuple

from pydantic import Field, ValidationError

from quorate.data.findings import Finding
from quorate.data.images import Images
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import parse_cell, split_labels
from quorate.data.reading.table_paths import TablePaths
from quorate.infra.disk.files import read_whole
from quorate.infra.formats.safe_csv import without_marks
from quorate.infra.formats.tables import LARGEST, open_table
from quorate.pixels import folder_walk
from quorate.pixels.decoding import counts_as_image
from quorate.schemas.base import Frozen
from quorate.schemas.collected_errors import skippable
from quorate.schemas.errors import DataError
from quorate.schemas.experiment import Data

SEPARATORS = "|;,~^"
"""Between several labels: the first that no label contains."""

CHECKED = "checked"
"""The column that says `yes` where a person has looked. A table has it only after the first corrections."""

OWN_COLUMNS = {"path", "label", "labels", "suggestion", "suspicion", "domain", "client", "group", "split", CHECKED}

Labels = tuple[str, ...]


class Original(NamedTuple):
    """An image as the source had it: the hash of its file, and its labels."""

    content: str
    labels: Labels


class SourceRecord(Frozen):
    """Tells a correction in the table from a later change in the source. images: by their cells in the table."""

    separator: str = Field(min_length=1)
    images: dict[str, Original] = {}


@dataclass(frozen=True, eq=False)
class Row:
    """A row of a table. at: the beginning of an error message. key: see `file_keys`. labels: sorted."""

    at: str
    path: Path
    key: str
    cells: list[str]
    labels: Labels
    is_checked: bool
    original: Original | None

    @property
    def is_correction(self) -> bool:
        """Whether a person has changed its labels. Without a record, that may hold for any checked row."""
        return self.labels != self.original.labels if self.original else self.is_checked


@dataclass(frozen=True)
class ReviewTable:
    """A table of a review, or any other with the columns `path` and `label` or `labels`. header: in lower case."""

    file: Path
    header: list[str]
    rows: list[Row]
    separator: str


def read_review(file: Path, separator: str, folder: Path | None = None) -> ReviewTable:
    """Read a table. separator: unless its record has one. folder: where paths start, if not at it. Raises DataError."""
    header, lines = _opened(file)
    if "path" not in header or ("label" in header) == ("labels" in header):
        raise DataError(f"{file} is not a table of a review", hint="it needs the columns path and label")
    record = _read_record(file) or SourceRecord(separator=separator)
    paths = TablePaths((folder or file.parent).absolute())
    real_folder, rows = cache(os.path.realpath), []
    for number, cells in lines:
        with skippable():
            at = f"{file}: row {number}: "
            if len(cells) != len(header):
                raise DataError(f"{at}{len(cells)} cells for {len(header)} columns", hint="the file may be incomplete")
            own = dict(zip(header, cells, strict=True))
            path = paths.find(parse_cell("path", own["path"], at))
            key = os.path.join(real_folder(path.parent), path.name)
            names = split_labels(own["labels"], record.separator, at) if "labels" in own else [own["label"]]
            labels = tuple(sorted({parse_cell("label", name, at) for name in names if name}))
            is_checked = bool(own.get(CHECKED, "suspicion" not in own))
            original = record.images.get(without_marks(own["path"]))
            rows.append(Row(at, path, key, list(map(without_marks, cells)), labels, is_checked, original))
    return ReviewTable(file, header, rows, record.separator)


def record_file(table: Path) -> Path:
    """Return the file with the SourceRecord of a table."""
    return Path(f"{os.path.realpath(table)}.source")


def file_keys(paths: Iterable[Path]) -> list[str]:
    """Return one text for all ways to a file through linked folders. Links to one file may differ in their labels."""
    real_folder = cache(os.path.realpath)
    return [os.path.join(real_folder(path.parent), path.name) for path in paths]


def separator_for(classes: Sequence[str], data: Data) -> str:
    """Choose what stands between several labels. A table that is written again keeps its separator."""
    used = set("".join(classes))
    preferred = sorted(SEPARATORS, key=lambda separator: separator != data.params.get("separator"))
    return next((separator for separator in preferred if separator not in used), "\n")


def review_columns(file: Path) -> list[str]:
    """Return the columns of a table that a review has written, and none for any other file."""
    with suppress(DataError):
        header = _opened(file)[0] if file.suffix.lower() == ".csv" else []
        if "suspicion" in header and ("suggestion" in header or CHECKED in header):
            return header
    return []


def listing_of(data: Data) -> Path | None:
    """Return the table of a review that is the data set itself, as a stored experiment may have it."""
    file = Path(str(data.params.get("file", "")))
    return file if review_columns(file) else None


def with_listed_review(images: Images, data: Data) -> Images:
    """Return the images with the changes of a review, if its table is the data set itself."""
    if (table := listing_of(data)) is None:
        return images
    rows: list[Row] = []
    with suppress(DataError):  # the data set may read it with options of its own
        rows = read_review(table, separator_for(images.classes, data)).rows
    emptied = [] if images.texts else [row for row in rows if not row.labels]
    if not any(row.original for row in rows):  # without a record, a changed label looks like any other
        return replace(images, has_uncounted_review=True, dropped=len(emptied))
    changed = {row.key for row in rows if row.is_correction}
    corrected = tuple(key in changed for key in file_keys(images.paths))
    dropped = sum(row.is_correction for row in emptied)
    return replace(images, corrected=corrected if any(corrected) else (), dropped=dropped)


def unlisted_images(data: Data, paths: Sequence[Path]) -> Iterator[Finding]:
    """Warn of the images that such a table lacks. Its source is unknown, so look around the files that it lists.

    The count therefore includes images that the user had excluded.
    """
    if (table := listing_of(data)) is None:
        return
    listed = set(file_keys(paths))
    with suppress(DataError):  # the data set may read it with options of its own
        listed.update(row.key for row in read_review(table, separator_for((), data)).rows)
    nearby = list(_images_around({path.parent.absolute() for path in paths}, table.absolute().parent))
    if missed := [str(path) for path, key in zip(nearby, file_keys(nearby), strict=True) if key not in listed]:
        text = f"the data are a review's table, which misses {len(missed):,} of the images nearby, such as {missed[0]}"
        fix = f"let `data` name the reviewed folder or table again, and add `corrections: {table}` to it"
        yield Finding("not in the review", text, fix, paths=missed)


def _images_around(folders: Collection[Path], project: Path) -> Iterator[Path]:
    """Yield the images below the common root of some folders, down to their depth. No root lies above the project."""
    depth = len(os.path.commonprefix([folder.parts for folder in folders]))  # noqa: RUF071  of whole names
    root = Path(*min(folders).parts[:depth])
    if not depth or (root in project.parents and root not in folders):
        branches = lists_by_key((folder.parts[depth], folder) for folder in folders)
        for _, branch in sorted(branches.items()):
            yield from _images_around(branch, project)
        return
    levels = {len(folder.parts) - depth for folder in folders}
    for entry in folder_walk.walk(root, lambda path: path.count("/") > max(levels)):
        if entry.kind == "file" and entry.path.count("/") in levels and counts_as_image(root, entry.path):
            yield root / entry.path


def _opened(file: Path) -> tuple[list[str], Iterator[tuple[int, list[str]]]]:
    rows = open_table(file, lambda cells: len(OWN_COLUMNS.intersection(map(str.lower, cells)))).rows()
    return [name.lower() for name in next(rows, (0, list[str]()))[1]], rows


def _read_record(table: Path) -> SourceRecord | None:
    try:
        return SourceRecord.model_validate_json(read_whole(record_file(table), LARGEST))
    except FileNotFoundError:
        return None
    except OSError, ValidationError:
        hint = f"restore it, or delete it: every label in {table.name} then counts"
        raise DataError(f"cannot read {record_file(table)}", hint=hint) from None
