"""Finds the image of each row of a table, also where the same name occurs in several folders."""

import os
import re
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import chain
from pathlib import Path
from posixpath import dirname

from quorate.data.images import Part
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.part_names import part_named
from quorate.data.reading.path_patterns import Fields, literal
from quorate.data.reading.table_paths import TablePaths
from quorate.data.reading.table_scope import of_own_folder, of_own_part
from quorate.discovery.options import Answer, Option, Question
from quorate.discovery.propose.columns import Columns
from quorate.discovery.propose.sheets import Sheet, sample
from quorate.discovery.twins import are_same
from quorate.schemas.errors import DataError


@dataclass(frozen=True)
class Row:
    """The image that a row names. is_exact: its cell is the path. is_unique: no other image has that name.

    rival: another image that fits just as well. part: the one that the path of its table names.
    """

    path: str
    label: str
    is_exact: bool
    is_unique: bool
    rival: str = ""
    part: Part | None = None

    def question(self, table: Path) -> DataError:
        """Asks which folder the table means."""
        return Question(f"{table}: a row may mean {self.path} or {self.rival}", _as_layouts(self.path, self.rival))


def rival_folders(sheet: Sheet, fields: Fields, index: ImageIndex) -> list[Answer]:
    """The options that choose between two folders which fit a table equally well; usually there are none."""
    return next((_as_layouts(path, rival) for path, _, rival in _matches(sheet, fields, index) if rival), [])


def _as_layouts(*paths: str) -> list[Answer]:
    return [(Option(layout=(f"{literal(dirname(path))}/*".removeprefix("/"),)), "") for path in paths]


def rows_of(columns: Columns, fields: Fields, index: ImageIndex) -> Iterator[Row]:
    """The rows that name an image. fields: what the table's path says."""
    sheet, paths = columns.sheet, TablePaths(columns.sheet.file.parent)
    cells, root = sheet.values(sheet.path), os.path.join(index.root, "")
    rows = zip(cells, columns.labels or [""] * len(cells), _matches(sheet, fields, index), strict=True)
    for cell, label, (path, is_unique, rival) in rows:
        if path:
            is_exact = not sheet.folders and str(paths.find(cell)) == root + path.replace("/", os.sep)
            yield Row(path, label, is_exact, is_unique, rival, part_named(fields.get("split", "")))


def images_of(columns: Columns, fields: Fields, index: ImageIndex) -> list[str]:
    """The image of each row, also of those without a label; empty for a row that names none."""
    return [path for path, _, _ in _matches(columns.whole, fields, index)]


def _matches(sheet: Sheet, fields: Fields, index: ImageIndex) -> Iterator[tuple[str, bool, str]]:
    """For each row its image, whether no other has that name, and another that fits just as well.

    If the table's path leaves several images, the folder with most rows wins. The recipe then names it in a layout.
    """
    cells = sheet.values(sheet.path)
    folder = f"{Path(os.path.relpath(sheet.file.parent, index.root)).as_posix()}/"
    named = dict(zip(cells, _candidates(cells, folder, index), strict=True))
    several = {cell: paths for cell, paths in named.items() if len(paths) > 1}
    meant = of_own_part(of_own_folder(several, sheet.file, index.root, fields), sheet.file, index.root, fields)
    rows_in = Counter(map(dirname, chain(*named.values()) if several else ()))
    for cell in cells:
        if cell not in several:
            yield "".join(named[cell]), True, ""
            continue
        counts = {path: rows_in[dirname(path)] for path in meant[cell] or named[cell]}
        most = max(counts.values())
        best = [path for path, count in counts.items() if count == most]
        yield best[0], False, "".join(best[1:2])


def _candidates(cells: Sequence[str], folder: str, index: ImageIndex) -> Iterator[list[str]]:
    """The images that each cell may mean. A copy in the table's own folder counts beside its original."""
    has_images = any(path.startswith(folder) for path in index.images)
    for cell in cells:
        found = index.named(cell) if cell else []
        if has_images and len(found) == 1 and not found[0].startswith(folder):
            found = found + [path for path in index.with_copies(cell, {}) if path.startswith(folder)]
        yield found


def parts_in(path: str) -> set[Part]:
    """The parts of a split that the words of a path name."""
    return {part for word in re.split(r"[\W_]+", path) if (part := part_named(word))}


def other_file(sheet: Sheet, index: ImageIndex) -> str:
    """An example if most rows fit an image only by name, because their paths lead to other files; else empty."""
    paths, others = TablePaths(sheet.file.parent), []
    cells = [cell for cell in sample(sheet.values(sheet.path)) if cell and index.named(cell)]
    for cell in cells:
        listed, images = paths.find(cell), [index.root / path for path in index.named(cell)]
        if listed not in images and os.path.isfile(listed) and not any(are_same(listed, own) for own in images):
            others.append(cell)
    return others[0] if 2 * len(others) > len(cells) else ""
