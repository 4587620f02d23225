"""Reads a file of answers with the reader of all tables: the same formats, paths, titles and questions."""

from collections.abc import Collection, Iterable, Sequence
from pathlib import Path
from typing import NamedTuple

from quorate.data._opened_once import remembering_files
from quorate.data.reading import doubts
from quorate.data.reading.field_values import open_main_tables
from quorate.data.reading.fields import MAIN, Column
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.path_patterns import Fields
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import plain, raise_row_errors
from quorate.discovery.options import asking
from quorate.discovery.propose.bare_names import Names, are_plain
from quorate.discovery.propose.columns import Columns
from quorate.discovery.propose.sheets import read_sheet
from quorate.discovery.propose.tables import Family
from quorate.discovery.reading import Choices
from quorate.schemas.errors import DataError


class Given(NamedTuple):
    """at: where an answer stands, as the beginning of a message. path: that of its image."""

    at: str
    path: str
    label: str


class Archive(ImageIndex):
    """The images of a folder, and those that it once had. A name that fits several means one that was handed out."""

    def __init__(self, folder: Path, present: Iterable[str], former: Collection[str]) -> None:
        super().__init__(folder, {path: {} for path in (*present, *former)}, any_extension=True)
        self._former = former

    def candidates(self, text: str, known: Fields) -> list[str]:
        """The images that fit a text best."""
        found = super().candidates(text, known)
        return [path for path in found if path in self._former] or found


@asking()
@remembering_files()
def read_given(file: Path, archive: Archive, classes: Sequence[str], choices: Choices) -> list[Given]:
    """Return the rows of a table, in its order. Raises DataError, also with a question."""
    recipe = _recipe(file, archive, classes, choices)
    table = JoinedTable(recipe.tables[MAIN], archive, "main", matching=recipe.matching(MAIN))
    table.add(open_main_tables(recipe))
    raise_row_errors(table.errors)
    doubts.settle_rows({MAIN: table}, recipe, list(table.rows))
    paths = [path for path in table.rows if path in archive.images or choices.match != "path"]
    rows = sorted(((row, path) for path in paths for row in table.rows[path]), key=lambda own: own[0].number)
    title = plain(recipe.main_column("class"))
    return [Given(row.at, str(archive.root / path), row.cell(title)) for row, path in rows]


def _recipe(file: Path, archive: Archive, classes: Sequence[str], choices: Choices) -> Recipe:
    sheet = read_sheet(file, archive, choices.encoding, choices.columns.get("path"))
    if sheet is None:
        hint = "it needs a column with the paths of the images, and one with their labels"
        raise DataError(f"{file} names no image in {archive.root}", hint=hint)
    columns = Columns(sheet, choices.columns, choices.roles.get("class", ()), known=classes)
    if question := columns.question():
        raise question
    if columns.target is None:
        raise DataError(f"{file}: no single column has the labels", hint="give each image one class, in a column label")
    family = Family(file, [(columns, {})])
    join = family.join().model_copy(update={} if choices.match == "name" else {"any_extension": False})
    roles = {"class": (Column(MAIN, family.column(sheet, columns.target)),)}
    names = Names(file, {}, columns.whole.values(columns.whole.path), columns.whole.export)
    match = choices.match or ("name" if are_plain([names], archive) else None)
    return Recipe(file, tables={MAIN: join}, roles=roles, match=match, keep=choices.keep, drop=choices.drop)
