"""Finds the image of each row of a table as the reader will, and by its name where the reader would ask."""

import os
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from os.path import dirname
from pathlib import Path

from quorate.data.images import Part
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import Fields, literal
from quorate.data.reading.row_images import ByPath, Match, without_namesakes
from quorate.data.reading.table_paths import TablePaths
from quorate.data.reading.table_scope import of_own_folder, of_own_part
from quorate.discovery.options import Answer, Option, Question
from quorate.discovery.propose.columns import Columns
from quorate.discovery.propose.sheets import Sheet
from quorate.schemas.errors import DataError


@dataclass(frozen=True)
class Row:
    """The image that a row names. is_exact: its cell is the path from the table. is_unique: it fits no other image.

    rival: another image that fits just as well. part: the one that the path of its table names.
    """

    path: str
    label: str
    is_exact: bool
    is_unique: bool
    rival: str = ""
    part: Part | None = None

    def question(self, table: Path, *, has_paths: bool) -> DataError:
        """Asks which folder the table means. has_paths: some of its rows have the path of an image."""
        answers = _as_layouts(self.path, self.rival)
        if has_paths:
            answers.append((Option(match="path"), "neither: its file is missing"))
        return Question(f"{table}: a row may mean {self.path} or {self.rival}", answers)


def rival_folders(sheet: Sheet, fields: Fields, index: ImageIndex) -> list[Answer]:
    """The options that choose between two folders which fit a table equally well; usually there are none."""
    return next((_as_layouts(path, rival) for path, _, rival in _matches(sheet, fields, index) if rival), [])


def _as_layouts(*paths: str) -> list[Answer]:
    return [(Option(layout=(f"{literal(dirname(path))}/*".removeprefix("/"),), match="name"), "") for path in paths]


def rows_of(columns: Columns, fields: Fields, index: ImageIndex, match: Match | None) -> Iterator[Row]:
    """The rows that name an image. fields: what the table's path says."""
    sheet, paths = columns.sheet, TablePaths(columns.sheet.file.parent)
    cells, root = sheet.values(sheet.path), os.path.join(index.root, "")
    rows = zip(cells, columns.labels or [""] * len(cells), _matches(sheet, fields, index, match), strict=True)
    for cell, label, (path, is_unique, rival) in rows:
        if path:
            is_exact = not sheet.folders and str(paths.find(cell)) == root + path.replace("/", os.sep)
            yield Row(path, label, is_exact, is_unique, rival, part_named(fields.get("split", "")))


def images_of(columns: Columns, fields: Fields, index: ImageIndex) -> list[str]:
    """The image of each row, also of those without a label; empty for a row that names none."""
    return [path for path, _, _ in _matches(columns.whole, fields, index)]


def _matches(
    sheet: Sheet, fields: Fields, index: ImageIndex, match: Match | None = None
) -> Iterator[tuple[str, bool, str]]:
    """For each row its image, whether it fits no other, and another that fits just as well."""
    cells = sheet.values(sheet.path)
    found = _candidates(cells, sheet.file.parent, index, match)
    several = {cell: paths for cell, paths in found.items() if len(paths) > 1}
    meant = of_own_part(of_own_folder(several, sheet.file, index.root, fields), sheet.file, index.root, fields)
    for cell in cells:
        paths = meant.get(cell) or found[cell]
        yield "".join(paths[:1]), cell not in several, "".join(paths[1:2])


def _candidates(cells: Sequence[str], folder: Path, index: ImageIndex, match: Match | None) -> dict[str, Sequence[str]]:
    by_path = ByPath(dict.fromkeys(cells), folder, index).found
    if match == "path" or all(by_path.values()):
        return dict(by_path)
    return without_namesakes({cell: paths or (index.named(cell) if cell else []) for cell, paths in by_path.items()})


def parts_in(path: str) -> set[Part]:
    """The parts of a split that the words of a path name."""
    return {part for word in re.split(r"[\W_]+", path) if (part := part_named(word))}
