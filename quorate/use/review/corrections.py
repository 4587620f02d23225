"""Writes the table to correct, with the owners, groups and split of all images, and the record of their source."""

import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from pathlib import Path

from quorate.data.image_contents import with_contents
from quorate.data.images import NO_DOMAIN
from quorate.data.reading.corrections import labels_of
from quorate.data.reading.review_tables import CHECKED, Original, Row, SourceRecord, separator_for
from quorate.data.selection import SELECTION_COLUMN
from quorate.data.splitting.owners import with_split_or_domains
from quorate.infra.formats.safe_csv import BYTE_ORDER_MARK, Cell, csv_line, without_marks
from quorate.schemas._suspect import Suspect
from quorate.schemas.base import canonical
from quorate.schemas.errors import DataError
from quorate.use.labelled.source import Labelled
from quorate.use.review.checked import Progress
from quorate.use.review.data_section import table_key


def table(progress: Progress, suspects: Sequence[Suspect], file: Path) -> bytes:
    """Return the CSV file, with the most suspicious image first."""
    labelled, checked, folder = progress.labelled, progress.checked, file.absolute().parent
    columns, separator = dict(_columns(labelled)), _separator(progress)
    carried = list(_carried_rows(progress, file))
    if checked or carried:
        columns[CHECKED] = ["yes" * (path in checked) for path in labelled.images.paths]
    label_column = "labels" if labelled.images.objective == "multi_label" else "label"
    rows: list[list[Cell]] = [["path", label_column, "suggestion", "suspicion", *columns]]
    for suspect in suspects:
        suggestion = "" if suspect.path in checked else _suggestion(suspect, separator)
        names = [values[suspect.place] for values in columns.values()]
        rows.append(
            [path_cell(suspect.path, folder), separator.join(suspect.labels), suggestion, suspect.points, *names]
        )
    empty = [""] * (len(rows[0]) - 3)
    rows += [[path_cell(path, folder), separator.join(row.labels), *empty, "yes"] for path, row in carried]
    return encoded(rows)


def record(progress: Progress, file: Path) -> bytes:
    """Return the SourceRecord of the table in this file."""
    source, folder = with_contents(progress.source), file.absolute().parent
    originals = {path: row.original for path, row in _carried_rows(progress, file) if row.original}
    originals.update(zip(source.paths, map(Original, source.contents, labels_of(source), strict=True), strict=True))
    cells = (without_marks(path_cell(path, folder)).encode(errors="backslashreplace").decode() for path in originals)
    images = dict(zip(cells, originals.values(), strict=True))
    return canonical(SourceRecord(separator=_separator(progress), images=images))


def _carried_rows(progress: Progress, file: Path) -> Iterator[tuple[Path, Row]]:
    """Yield the earlier rows of images that are left out, and corrections whose images may come back.

    A table that may be read as a data set loses the latter, because a missing file would stop its runs.
    """
    earlier, present = progress.earlier, set(progress.labelled.images.paths)
    if earlier is None:
        return
    is_overlay = progress.labelled.data.corrections or table_key(file.with_suffix(".yaml"), file) == "corrections"
    for row in earlier.table.rows:
        path = progress.source.paths[earlier.places[row]] if row in earlier.places else row.path
        is_left_out = "label" in earlier.table.header and not row.labels
        if path not in present and (is_left_out or (is_overlay and row.is_correction)):
            yield path, row


def encoded(rows: Iterable[Iterable[Cell]]) -> bytes:
    """A CSV file that is safe in a spreadsheet."""
    text = BYTE_ORDER_MARK + "".join(csv_line(cells, is_read_back=True) for cells in rows)
    return text.encode(errors="backslashreplace")


def _separator(progress: Progress) -> str:
    classes, earlier = progress.labelled.images.classes, progress.earlier
    if earlier and earlier.table.separator not in "".join(classes):
        return earlier.table.separator
    return separator_for(classes, progress.labelled.data)


def _columns(labelled: Labelled) -> Mapping[str, Sequence[str]]:
    """What else the data set says about each image. Validation images that Quorate has chosen are chosen again."""
    try:
        images = with_split_or_domains(labelled.images, labelled.data.hold_out)
    except DataError:  # a run will ask what the folders mean
        images = labelled.images
    parts = ["train" if part == "val" and images.is_val_added else part for part in images.parts]
    domains = () if set(images.domains) == {NO_DOMAIN} else images.domains
    found = {"domain": domains, "client": images.clients, "group": images.groups, "split": parts}
    found[SELECTION_COLUMN] = images.selection
    return {name: values for name, values in found.items() if values}


def _suggestion(suspect: Suspect, separator: str) -> str:
    if set(suspect.labels) == set(suspect.suggested):
        return ""
    return separator.join(suspect.suggested) or "(no label)"


def path_cell(path: Path, folder: Path) -> str:
    """The path of an image as a table in this folder has it."""
    try:
        text = Path(_way(folder, path.parent), path.name).as_posix()
    except ValueError:  # on another drive of Windows
        return path.as_posix()
    return text if text[0].isalpha() or text.startswith("../") else f"./{text}"


def _way(start: Path, folder: Path) -> str:
    """The relative path of a folder. It keeps links, unless `..` after a link would lead elsewhere."""
    way = os.path.relpath(folder, start)
    return way if (start / way).resolve() == folder.resolve() else os.path.relpath(folder.resolve(), start.resolve())
