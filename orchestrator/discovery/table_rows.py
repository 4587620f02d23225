"""Finds the image of each row of a table, also where the same name occurs in several folders."""

import os
import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from posixpath import dirname

from quorate.orchestrator.discovery.columns import Columns
from quorate.orchestrator.discovery.options import Option, Question
from quorate.schemas.errors import DataError
from quorate.workers.data.image_index import ImageIndex
from quorate.workers.data.images import Part
from quorate.workers.data.part_names import part_named
from quorate.workers.data.path_patterns import Fields, literal
from quorate.workers.data.table_paths import TablePaths


@dataclass(frozen=True)
class Row:
    """The image that a row names. is_exact: its cell is the path. is_unique: no other image has that name.

    rival: another image that fits just as well.
    """

    path: str
    label: str
    is_exact: bool
    is_unique: bool
    rival: str = ""

    def question(self, table: Path) -> DataError:
        """Asks which folder the table means."""
        layouts = (f"{literal(dirname(path))}/*".removeprefix("/") for path in (self.path, self.rival))
        answers = [(Option(layout=(layout,)), "") for layout in layouts]
        return Question(f"{table}: a row may mean {self.path} or {self.rival}", answers)


def rows_of(columns: Columns, fields: Fields, index: ImageIndex) -> Iterator[Row]:
    """The rows that name an image. fields: what the table's path says.

    Of several images, that one counts whose folders are named like the table, lie beside it, or have most of its rows.
    """
    sheet, paths = columns.sheet, TablePaths(columns.sheet.file.parent)
    cells = sheet.values(sheet.path)
    candidates = [index.candidates(cell, {}) if cell else [] for cell in cells]
    rows_in = Counter(dirname(path) for found in candidates for path in found)
    table = Path(os.path.relpath(sheet.file, index.root)).as_posix()

    def fit(path: str) -> tuple[int, bool, int]:
        is_owners = fields.get("owner", "/").lower() in path.lower().split("/")
        is_beside = path.startswith(f"{dirname(table)}/")
        return is_owners + len(parts_in(table) & parts_in(dirname(path))), is_beside, rows_in[dirname(path)]

    for cell, label, found in zip(cells, columns.labels or [""] * len(cells), candidates, strict=True):
        if found:
            path, *others = sorted(found, key=fit, reverse=True) if len(found) > 1 else found
            rival = next((other for other in others if fit(other) == fit(path)), "")
            yield Row(path, label, paths.find(cell) == index.root / path, not others, rival)


def parts_in(path: str) -> set[Part]:
    """The parts of a split that the words of a path name."""
    return {part for word in re.split(r"[\W_]+", path) if (part := part_named(word))}
