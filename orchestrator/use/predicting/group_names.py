"""Finds the patient or group of an image to classify, from the same sources as in training data."""

import os
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from quorate.infra.formats.tables import Table, open_table
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.names import reading
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.data._dicom_files import tags_of
from quorate.workers.data.image_index import ImageIndex
from quorate.workers.data.image_tables import parse_cell
from quorate.workers.data.path_patterns import PathPattern
from quorate.workers.data.table_columns import column_indices, plain
from quorate.workers.data.table_paths import TablePaths

GroupOf = Callable[[Path], str]
"""The name of an image's group; empty if it has none."""


def by_folder(image: Path) -> str:
    """The folder that holds the image."""
    return str(image.parent)


def by_patient(images: Iterable[Path]) -> GroupOf:
    """DICOM's patient id.

    As in training, ids that differ only in case or spaces are one patient, and an id that several issuers have given
    means several patients.
    """
    spellings, issuers = dict[str, str](), defaultdict[str, set[str]](set)
    for tags in filter(None, map(tags_of, images)):
        issuers[reading(tags.patient)].add(reading(tags.issuer))

    def group_of(image: Path) -> str:
        if not ((tags := tags_of(image)) and tags.patient):
            return ""
        own = issuers[reading(tags.patient)]
        patient = f"{tags.patient} of {tags.issuer}" if len(own) > 1 and "" not in own else tags.patient
        return spellings.setdefault(reading(patient), patient)

    return group_of


def by_pattern(text: str, roots: Sequence[Path]) -> GroupOf:
    """The field `{group}` of a layout, in the path below one of the roots, or in the file's name.

    Raises ConfigError for a text that is no pattern.
    """
    try:
        pattern = PathPattern(text)
    except ValueError as e:
        raise ConfigError(str(e)) from None
    folders = [root for root in roots if root.is_dir()]

    def group_of(image: Path) -> str:
        below = next((image.relative_to(root) for root in folders if image.is_relative_to(root)), image)
        return (pattern.match(below.as_posix()) or pattern.match(image.name) or {}).get("group", "")

    return group_of


def by_column(file: Path, column: str, path_column: str, images: Iterable[Path]) -> GroupOf:
    """A column of a table, whose rows name images by path, name or id. It may have rows for other images.

    Raises DataError, also if two rows put one image into different groups.
    """
    index = ImageIndex(Path(), {Path(os.path.abspath(image)).as_posix(): {} for image in images})
    paths, groups = TablePaths(file.parent), dict[str, str]()
    for at, name, group in _rows(file, path_column, column):
        path = paths.find(name)
        image = _key(path) if os.path.isfile(path) else _named(index, name, at)
        if image and groups.setdefault(image, group) != group:
            both = f"{shorten(group)!r} here, and in {shorten(groups[image])!r} above"
            raise DataError(f"{at}{image} is in the group {both}", hint="correct one of the rows")
    return lambda image: groups.get(_key(image), "")


def _named(index: ImageIndex, name: str, at: str) -> str | None:
    """The key of the image whose path ends with this name. Raises DataError if there are several.

    All folders in the name must fit. The table may have rows for other patients, whose files often have the same names.
    """
    folders = [reading(folder) for folder in re.split(r"[/\\]", name)[:-1] if folder not in ("", ".", "..")]
    ending = "/".join(["", *folders, ""])
    found = [path for path in index.candidates(name, {}) if _folders_of(path).endswith(ending)]
    if len(found) > 1:
        message = f"{at}{shorten(name)!r} may mean {found[0]} or {found[1]}"
        raise DataError(message, hint="write its folders before the name")
    return _key(Path(found[0])) if found else None


def _folders_of(path: str) -> str:
    return "".join(f"{reading(folder)}/" for folder in path.split("/")[:-1])


def _key(image: Path) -> str:
    """One spelling for all paths of a file. Its own name stays, even if it is a link."""
    return Path(os.path.realpath(image.parent), image.name).as_posix()


def _rows(file: Path, path_column: str, column: str) -> Iterable[tuple[str, str, str]]:
    """For each row with an image and a group: the beginning of an error message, and the two cells."""
    wanted = {plain(path_column), plain(column)}
    table = open_table(file, lambda cells: len(wanted & column_indices(cells).keys()), enough=len(wanted))
    places = _place(table, path_column, "--path-column"), _place(table, column, "--per")
    for number, cells in table.rows(table.top + 1):
        at = f"{file}: row {number}: "
        name, group = ("".join(cells[i : i + 1]) for i in places)
        if name and (group := parse_cell("group", group, at)):
            yield at, parse_cell("path", name, at), group


def _place(table: Table, name: str, option: str) -> int:
    header = next((cells for _, cells in table.rows(table.top)), [])
    if (place := column_indices(header).get(plain(name))) is None:
        raise DataError(f"{table.file} has no column {shorten(name)!r} for {option}", hint=suggestion(name, header))
    return place
