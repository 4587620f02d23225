"""Finds the patient or group of an image to classify, from the same sources as in training data."""

import os
import re
from collections import defaultdict
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.infra.formats.tables import Table, open_table
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.names import reading
from quorate.schemas.validation_errors import shorten, suggestion
from quorate.workers.data._group_rules import NamePattern, stem, words
from quorate.workers.data.image_index import ImageIndex
from quorate.workers.data.image_tables import parse_cell, whole_numbers
from quorate.workers.data.path_patterns import PathPattern, has_fields
from quorate.workers.data.patients import patient_finder
from quorate.workers.data.table_columns import column_indices, plain
from quorate.workers.data.table_paths import TablePaths

GroupOf = Callable[[Path], str]
"""The name of an image's group; empty if it has none."""


class _Row(NamedTuple):
    """A row of a table. at: the beginning of an error message. name: what it calls its image."""

    at: str
    name: str
    group: str


def by_folder(image: Path) -> str:
    """The folder that holds the image."""
    return str(image.parent)


def by_patient(images: Iterable[Path]) -> GroupOf:
    """DICOM's patient id, or the study of a file whose id says nothing."""
    return _with_one_spelling(patient_finder(images))


def is_layout(text: str) -> bool:
    """Whether a pattern has what only a layout can have: `**`, a backslash, or another field than `{group}`."""
    return "**" in text or "\\" in text or has_fields(text.replace("{group}", ""))


def by_pattern(text: str, roots: Sequence[Path]) -> GroupOf:
    """What the pattern gives in training: as a rule of `groups`, or else as a layout of the images below the roots.

    Raises ConfigError for a text that is no pattern.
    """
    try:
        return _by_layout(PathPattern(text), roots) if is_layout(text) else _by_rule(NamePattern(text))
    except ValueError as e:
        raise ConfigError(str(e)) from None


def matches_any(rule: str, images: Iterable[Path]) -> bool:
    """Whether a rule of `groups` matches one of the images. If not, each would be a group by its whole name."""
    return any(map(NamePattern(rule).matches, map(_absolute, images)))


def by_column(
    file: Path, column: str, path_column: str, images: Iterable[Path], encoding: str | None = None
) -> GroupOf:
    """A column of a table, whose rows name images by path, name or id. It may have rows for other images.

    Raises DataError, also if two rows put one image into different groups.
    """
    index, paths = ImageIndex(Path(), {_absolute(image): {} for image in images}), TablePaths(file.parent)
    groups, unmatched = dict[str, str](), list[_Row]()
    for row in _with_whole_numbers(list(_rows(file, path_column, column, encoding))):
        path = paths.find(row.name)
        if image := _key(path) if os.path.isfile(path) else _only_image(row, index.candidates(row.name, {})):
            _assign(groups, image, row)
        else:
            unmatched.append(row)
    groups |= _by_words(unmatched, (image for image in index.images if _key(Path(image)) not in groups))
    return _with_one_spelling(lambda image: groups.get(_key(image), ""))


def _by_rule(pattern: NamePattern) -> GroupOf:
    spellings = dict[str, str]()

    def group_of(image: Path) -> str:
        path = _absolute(image)
        key = pattern.key(path)
        return spellings.setdefault(key, pattern.spelling(path)) if key else ""

    return group_of


def _by_layout(pattern: PathPattern, roots: Sequence[Path]) -> GroupOf:
    """The field `{group}` in the path below one of the roots, or in the file's name."""
    folders = [root for root in roots if os.path.isdir(root)]

    def group_of(image: Path) -> str:
        below = next((image.relative_to(root) for root in folders if image.is_relative_to(root)), image)
        return (pattern.match(below.as_posix()) or pattern.match(image.name) or {}).get("group", "")

    return _with_one_spelling(group_of)


def _with_one_spelling(name_of: GroupOf) -> GroupOf:
    """As in training, names that differ only in case, spaces or Unicode form are one group. The first one names it."""
    spellings = dict[str, str]()

    def group_of(image: Path) -> str:
        name = name_of(image)
        key = reading(name)
        return spellings.setdefault(key, name) if key else ""

    return group_of


def _with_whole_numbers(rows: Sequence[_Row]) -> list[_Row]:
    whole = whole_numbers({row.group for row in rows})
    return [row._replace(group=whole.get(row.group, row.group)) for row in rows]


def _by_words(rows: Iterable[_Row], images: Iterable[str]) -> dict[str, str]:
    """The groups of images that rows name as a table in `groups` may: `Scan-7.jpg` for `scan_007.png`."""
    by_words = defaultdict(list)
    for image in images:
        by_words[_words_of_name(image)].append(image)
    groups = dict[str, str]()
    for row in rows:
        if found := _only_image(row, by_words.get(_words_of_name(row.name), [])):
            _assign(groups, found, row)
    return groups


def _words_of_name(path: str) -> str:
    name = re.split(r"[/\\]", path)[-1]
    return words(stem(name)) or name


def _assign(groups: dict[str, str], image: str, row: _Row) -> None:
    earlier = groups.setdefault(image, row.group)
    if reading(earlier) != reading(row.group):
        both = f"{shorten(row.group)!r} here, and in {shorten(earlier)!r} above"
        raise DataError(f"{row.at}{image} is in the group {both}", hint="correct one of the rows")


def _only_image(row: _Row, candidates: Sequence[str]) -> str | None:
    """The key of the candidate that lies in the folders of the row. Raises DataError if there are several.

    All folders in the name must fit. The table may have rows for other patients, whose files often have the same names.
    """
    folders = [reading(folder) for folder in re.split(r"[/\\]", row.name)[:-1] if folder not in ("", ".", "..")]
    ending = "/".join(["", *folders, ""])
    found = [path for path in candidates if _folders_of(path).endswith(ending)]
    if len(found) > 1:
        message = f"{row.at}{shorten(row.name)!r} may mean {found[0]} or {found[1]}"
        raise DataError(message, hint="write its folders before the name")
    return _key(Path(found[0])) if found else None


def _folders_of(path: str) -> str:
    return "".join(f"{reading(folder)}/" for folder in path.split("/")[:-1])


def _absolute(image: Path) -> str:
    return Path(os.path.abspath(image)).as_posix()


def _key(image: Path) -> str:
    """One spelling for all paths of a file. Its own name stays, even if it is a link."""
    return Path(os.path.realpath(image.parent), image.name).as_posix()


def _rows(file: Path, path_column: str, column: str, encoding: str | None) -> Iterable[_Row]:
    """The rows that have an image and a group."""
    wanted = {plain(path_column), plain(column)}
    table = open_table(file, lambda cells: len(wanted & column_indices(cells).keys()), encoding, enough=len(wanted))
    places = _place(table, path_column, "--path-column"), _place(table, column, "--per")
    for number, cells in table.rows(table.top + 1):
        at = f"{file}: row {number}: "
        name, group = ("".join(cells[i : i + 1]) for i in places)
        if name and (group := parse_cell("group", group, at)):
            yield _Row(at, parse_cell("path", name, at), group)


def _place(table: Table, name: str, option: str) -> int:
    header = next((cells for _, cells in table.rows(table.top)), [])
    if (place := column_indices(header).get(plain(name))) is None:
        raise DataError(f"{table.file} has no column {shorten(name)!r} for {option}", hint=suggestion(name, header))
    return place
