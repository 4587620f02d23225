"""The reading of a table that the user has named, wherever its images are."""

import os
from pathlib import Path

from quorate.data.reading.document import open_document
from quorate.data.reading.file_tree import FileTree
from quorate.data.reading.formats import named_table
from quorate.data.reading.layouts import matching_files
from quorate.data.reading.other_sources import refuse_url
from quorate.data.reading.stored_hashes import HASH_COLUMN
from quorate.data.reading.table_paths import TablePaths
from quorate.discovery.propose.sheets import unsaved_formulas
from quorate.discovery.propose.tables import Family, TableSearch
from quorate.discovery.reading import Choices
from quorate.infra.formats.tables import WITH_SPACES, open_table
from quorate.pixels import image_files
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import DataError


def images_folder(source: Path, encoding: str | None) -> Path:
    """The folder that the paths in a table lead to; for ids and for several tables, their own. Raises DataError."""
    first, *others = matching_files(source)
    if first.suffix == ".parquet":
        raise DataError(f"{first} is a file of Hugging Face", hint="name its folder")
    if image_files.is_image(first):
        raise DataError(f"{first} is an image", hint="name the folder with all images, or a table of labels")
    if first.parent.name == "annotations" and named_table(first, encoding):  # COCO keeps the images beside this folder
        return first.parent.parent
    folders = [file.parent for file in (first, *others)] if others else _folders_in(first, encoding)
    around = Path(os.path.commonpath(folders or [first.parent]))
    has_hashes = HASH_COLUMN in open_document(first, encoding).titles  # its other images may have moved
    return first.parent if has_hashes and around.is_relative_to(first.parent) else around


def table_family(source: Path, search: TableSearch) -> Family:
    """A table, or those that a pattern matches. Raises DataError."""
    members = []
    for file, fields in matching_files(source).items():
        if not search.tree.images or (columns := search.open(file)) is None:
            raise _without_images(file, search.tree, search.choices)
        members.append((columns, fields))
    return Family(source, members)


def _folders_in(file: Path, encoding: str | None) -> list[Path]:
    """The folders of the files in the first column that has paths."""
    paths = TablePaths(file.parent)

    def is_image(cell: str) -> bool:
        return bool(cell) and image_files.is_image(paths.find(cell))

    named = named_table(file, encoding)
    table = named or open_table(file, lambda cells: any(map(is_image, cells)), encoding, separators=WITH_SPACES)
    rows = [cells for _, cells in table.rows(2 if named else table.top)]
    column = next((i for cells in rows[:1] for i, cell in enumerate(cells) if is_image(cell)), None)
    if column is None:
        return []
    texts = (cell for cells in rows for cell in cells[column : column + 1] if cell)
    by_folder = {cell.replace("\\", "/").rpartition("/")[0]: cell for cell in texts}
    folders = {paths.find(cell).parent for cell in by_folder.values()}
    return [folder for folder in folders if os.path.isdir(folder)]


def _without_images(file: Path, tree: FileTree, choices: Choices) -> DataError:
    """The error for a table whose images were not found. Raises DataError if they are at a URL."""
    rows = list((named_table(file, choices.encoding) or open_table(file, len, choices.encoding)).rows())
    for number, cells in rows:
        for cell in cells:
            if "://" in cell and not choices.root:
                refuse_url(cell, f"{file}: row {number}: ")
    if error := unsaved_formulas(file, (cells for _, cells in rows)):
        return error
    if len(rows) < 2:
        what = "has only one row" if rows else "is empty"
        return DataError(f"{file} {what}", hint="write a header such as path,label and below it a row for each image")
    hint = advise("name their folder with {}, or the column with {}", Flag("root"), Flag("column", {"path": "NAME"}))
    hint += "; if its rows are patients, name the folder in place of the table"
    return DataError(f"{file}: no column names images under {tree.root}", hint=hint)
