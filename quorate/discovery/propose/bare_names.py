"""Decides whether the names in a table of labels can mean only these images, so that nobody has to be asked."""

from collections.abc import Collection, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from posixpath import dirname
from typing import NamedTuple

from quorate.data.reading.document import Export
from quorate.data.reading.fields import MAIN
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.part_names import parts_within
from quorate.data.reading.path_patterns import Fields
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.row_images import ByPath, has_folders
from quorate.data.reading.table_scope import of_own_folder, of_own_part
from quorate.data.reading.tables import plain
from quorate.discovery.propose.files import Files


class Names(NamedTuple):
    """The cells with which one file names its images. fields: what its path says. export: its named format."""

    file: Path
    fields: Fields
    cells: Collection[str]
    export: Export | None = None


def with_answers(recipe: Recipe, files: Files) -> Recipe:
    """Return the recipe with the user's answers about rows. If its labels have plain names, `match` needs none."""
    choices = files.choices
    recipe = replace(recipe, match=choices.match, only_bare_names=False, keep=choices.keep, drop=choices.drop)
    if recipe.match or not recipe.root:
        return recipe
    tables = [own for name in recipe.label_tables for own in _names_in(name, recipe, files)]
    return replace(recipe, match="name", only_bare_names=True) if are_plain(tables, files.tables.index) else recipe


def are_plain(tables: Sequence[Names], index: ImageIndex) -> bool:
    """Whether tables have bare names, of which none is a path, each fits one image, and which cover most images."""
    covered = set[str]()
    for table in tables:
        if not (images := _images_of(table, index)) or _lie_in_another_part(images, table):
            return False
        covered |= images
    return 2 * len(covered) > len(covered | _in_their_parts(index.images, tables))


def _names_in(name: str, recipe: Recipe, files: Files) -> list[Names]:
    """Return the names in each file of a recipe's table; none if its rows are patients or the like."""
    join = recipe.tables[name]
    if join.matches:
        return []
    if name == MAIN:
        members = family.members if (family := files.family_of(recipe)) else ()
        sheets = ((columns.whole, fields) for columns, fields in members)
        return [Names(own.file, fields, own.values(own.path), own.export) for own, fields in sheets]
    key = list(map(plain, join.key))
    return [
        Names(file.text.file, file.fields, ["/".join(map(row.cell, key)) for row in file.rows()])
        for file in files.joined.values.table(name).files
    ]


def _images_of(table: Names, index: ImageIndex) -> set[str]:
    """Return the images of a table; none unless each cell is a bare name that fits an image of its own."""
    cells = set(table.cells) - {""}
    names = set(map(table.export.without_prefix, cells)) if table.export else cells
    if any(map(has_folders, names)) or any(ByPath(cells, table.file.parent, index).found.values()):
        return set()
    found: Mapping[str, Sequence[str]] = {name: index.with_copies(name, {}) for name in names}
    if table.fields:  # each owner or part has a table, and the reader looks only into its folder
        found = of_own_folder(found, table.file, index.root, table.fields)
        found = of_own_part(found, table.file, index.root, table.fields)
    if any(len(paths) != 1 for paths in found.values()):
        return set()
    images = {paths[0] for paths in found.values()}
    are_uploads = names != cells  # two uploads of one name may be two pictures
    return set() if are_uploads and len(images) < len(cells) else images


def _lie_in_another_part(images: Collection[str], table: Names) -> bool:
    """Whether the table of one part names only images in the folders of others, as `train.csv` does in `test`."""
    parts = parts_within(table.file.name)
    folders = map(parts_within, set(map(dirname, images)))
    return bool(parts) and all(own and parts.isdisjoint(own) for own in folders)


def _in_their_parts(images: Collection[str], tables: Sequence[Names]) -> set[str]:
    """Return the images but those in the folder of another part, such as the unlabelled test of a competition."""
    parts = {part for table in tables for part in parts_within(table.file.name)} or {"train", "val"}
    others = {own for own in set(map(dirname, images)) if parts_within(own) and parts.isdisjoint(parts_within(own))}
    return {path for path in images if dirname(path) not in others}
