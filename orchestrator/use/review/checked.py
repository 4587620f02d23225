"""What earlier rounds of a review have left in its table: corrected labels, and the marks of checked images."""

import os
from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np

from quorate.infra.file_status import exists, is_file, resolve
from quorate.infra.formats.tables import open_table
from quorate.orchestrator.discovery.labelled import Labelled
from quorate.orchestrator.formatting import counted
from quorate.orchestrator.use.review.corrections import CHECKED, OWN_COLUMNS, separator_of
from quorate.schemas.errors import ConfigError, DataError
from quorate.workers.data.reading.image_tables import parse_cell
from quorate.workers.data.reading.image_texts import split_labels
from quorate.workers.data.reading.table_paths import TablePaths


@dataclass(frozen=True)
class Row:
    """A row of a table. at: the beginning of an error message. cells: one for each column."""

    at: str
    path: Path
    cells: list[str]


@dataclass(frozen=True)
class Progress:
    """labelled: the images with their corrected labels. checked: the files that a person has checked, by `file_key`."""

    labelled: Labelled
    checked: frozenset[str] = frozenset()
    left_out: tuple[Path, ...] = ()

    def places_in(self, labelled: Labelled) -> set[int]:
        """The places of the checked images."""
        paths = labelled.images.paths if self.checked else ()
        return {place for place, path in enumerate(paths) if file_key(path) in self.checked}


def file_key(path: Path) -> str:
    """The same text for all ways to a file through linked folders. Links to one file may differ in their labels."""
    return os.path.join(os.path.realpath(path.parent), path.name)


def read_rows(file: Path, folder: Path) -> tuple[list[str], list[Row]]:
    """The header and the rows of a table of a review. folder: where its paths start. Raises DataError."""
    rows = open_table(file, lambda cells: len(OWN_COLUMNS.intersection(cells))).rows()
    header, paths, found = next(rows, (0, list[str]()))[1], TablePaths(folder.absolute()), []
    if header[:2] not in (["path", "label"], ["path", "labels"]):
        raise DataError(f"{file} is not a table of a review", hint="its first columns must be path and label")
    for number, cells in rows:
        at = f"{file}: row {number}: "
        if len(cells) != len(header):
            raise DataError(f"{at}{len(cells)} cells for {len(header)} columns", hint="the file may be incomplete")
        found.append(Row(at, paths.find(parse_cell("path", cells[0], at)), cells))
    return header, found


def labels_in(row: Row, labelled: Labelled) -> tuple[str, ...]:
    """The labels in a row of the table. Raises DataError."""
    cell = row.cells[1]
    has_several = labelled.images.objective == "multi_label"
    names = split_labels(cell, separator_of(labelled), row.at) if has_several else [cell]
    return tuple(parse_cell("label", name, row.at) for name in names if name)


def check_replaceable(table: Path) -> None:
    """Raises ConfigError for a table that another round could not write again without a loss."""
    header = set(_header(table))
    if exists(table) and not {CHECKED} <= header <= OWN_COLUMNS:
        hint = "take those of its page with --apply, name other files with --to, or replace it with --force"
        raise ConfigError(f"{table} exists already, and may hold corrections", hint=hint)


def progress_of(labelled: Labelled, table: Path | None) -> Progress:
    """What the review's table says about these images, or else the table that lists them. Raises DataError."""
    listing = Path(str(labelled.data.params.get("file", "")))
    file = next((file for file in (table, listing) if file and CHECKED in _header(file)), None)
    if file is None:
        return Progress(labelled)
    header, rows = read_rows(file, file.parent)
    checked = frozenset(file_key(row.path) for row in rows if row.cells[header.index(CHECKED)])
    is_single = labelled.images.objective == "single_label"
    left_out = tuple(row.path for row in rows if is_single and not row.cells[1])
    if resolve(file) != resolve(listing):
        labelled = _relabelled(labelled, rows, file)
    elif file == table and "client" not in header and not (labelled.site or labelled.experiment):
        labelled = replace(labelled, images=replace(labelled.images, clients=()))  # guessed from the table's paths
    return Progress(labelled, checked, left_out)


def unused_corrections(labelled: Labelled, source: Path, own_table: Path | None = None) -> Iterator[str]:
    """A warning for each review, here or beside the source, in which a person has given these images other labels.

    own_table: that of the running review.
    """
    folders = {Path.cwd(), resolve(source.expanduser()).parent}
    tables = sorted(page.with_suffix(".csv") for folder in folders for page in folder.glob("*.html"))
    listing = resolve(Path(str(labelled.data.params.get("file", ""))))
    used = {listing, resolve(own_table or listing)}
    for table in (own for own in tables if is_file(own) and resolve(own) not in used and CHECKED in _header(own)):
        with suppress(DataError):
            if count := _corrected(labelled, table):
                cure = f"if its labels are newer, name it in place of {source}, without options for the classes"
                yield f"warning: the review {os.path.relpath(table)} corrects {count:,} of these images; {cure}"


def _corrected(labelled: Labelled, table: Path) -> int:
    """The number of checked images with other labels in a table, which may have the old names. Raises DataError."""
    header, rows = read_rows(table, table.parent)
    params: dict[str, Any] = dict(labelled.data.params)
    renames, count = params.get("classes") or {}, 0
    if {*labelled.images.classes, *renames}.isdisjoint(name for row in rows for name in labels_in(row, labelled)):
        return 0  # a review of another task
    checked = {file_key(row.path): labels_in(row, labelled) for row in rows if row.cells[header.index(CHECKED)]}
    names = set(map(os.path.basename, checked))  # `file_key` is slow
    for path, labels in zip(labelled.images.paths, labelled.labels, strict=True):
        given = checked.get(file_key(path), labels) if path.name in names else labels
        count += set(labels) not in (set(given), {renames.get(name, name) for name in given})
    return count


def is_of_review(file: Path) -> bool:
    """Whether a review has written this table."""
    return os.path.isfile(file) and bool(_header(file))


def _header(file: Path) -> list[str]:
    """The columns of a table that a review has written. Empty for any other file."""
    with suppress(DataError):
        header = next(open_table(file, lambda cells: len(OWN_COLUMNS.intersection(cells))).rows(), (0, list[str]()))[1]
        return header if "suspicion" in header else []
    return []


def _relabelled(labelled: Labelled, rows: Sequence[Row], file: Path) -> Labelled:
    """The images with the labels of these rows. Those without a row keep theirs."""
    images, given = labelled.images, {file_key(row.path): labels_in(row, labelled) for row in rows}
    labels = [given.get(file_key(path), own) for path, own in zip(images.paths, labelled.labels, strict=True)]
    if changed := sum(set(new) != set(old) for new, old in zip(labels, labelled.labels, strict=True)):
        note = f"{file} corrects {counted(changed, 'image')}: its labels count, even if the source has changed since"
        labelled = replace(labelled, notes=(*labelled.notes, note))
    classes = tuple(sorted({*images.classes, *(name for own in labels for name in own)}))
    if images.objective == "multi_label":
        return replace(labelled, images=replace(images, classes=classes, texts=tuple(labels)))
    places = {name: place for place, name in enumerate(classes)}
    numbers = np.array([places[own[0]] for own in labels if own], dtype=np.int64)
    kept = images.take(np.flatnonzero([bool(own) for own in labels]))
    return replace(labelled, images=replace(kept, classes=classes, labels=numbers, splits=images.splits))
