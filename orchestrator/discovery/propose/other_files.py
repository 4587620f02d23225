"""Notices a table that fits the images only by name, because its paths lead to other files.

The images may be resized versions of those files, so such a table can still be chosen.
"""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from quorate.orchestrator.discovery.propose.fields import ColumnField, Field
from quorate.orchestrator.discovery.propose.files import Files
from quorate.orchestrator.discovery.propose.sheets import Sheet, sample
from quorate.orchestrator.discovery.twins import are_same
from quorate.workers.data.reading.table_paths import TablePaths


def tables_of_other_files(fields: Iterable[Field], files: Files) -> dict[Path, str]:
    """Those tables of some fields that list other files, each with a sentence that says so."""
    families = {own.table: own.family for own in fields if isinstance(own, ColumnField) and own.family}
    sheets = {columns.whole.file: columns.whole for family in families.values() for columns, _ in family.members}
    return {file: text for file, sheet in sheets.items() for text in _mismatch(sheet, files)}


def _mismatch(sheet: Sheet, files: Files) -> Iterator[str]:
    """A sentence if most rows that fit an image are the path of a different file."""
    paths, index = TablePaths(sheet.file.parent), files.tables.index
    cells = [cell for cell in sample(sheet.values(sheet.path)) if cell and index.named(cell)]
    others = []
    for cell in cells:
        listed, images = paths.find(cell), [index.files[path] for path in index.named(cell)]
        if listed not in images and os.path.isfile(listed) and not any(are_same(listed, own) for own in images):
            others.append(cell)
    if 2 * len(others) > len(cells):
        yield f"{sheet.file.name} lists other files with the same names, such as {others[0]}"
