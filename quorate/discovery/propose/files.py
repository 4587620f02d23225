"""The files that a user has named: the images without their masks, the tables, and the fields of both."""

import os
from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import cached_property
from pathlib import Path
from typing import TypeVar

from quorate.data._opened_once import remembered
from quorate.data.images import Images
from quorate.data.reading.file_tree import FileTree, folder_entries, list_files
from quorate.data.reading.image_index import ImageIndex
from quorate.data.reading.path_patterns import has_fields
from quorate.data.reading.recipe import Recipe
from quorate.discovery.propose.fields import ColumnField, Field, PathFields
from quorate.discovery.propose.given_table import images_folder, table_family
from quorate.discovery.propose.huggingface import is_huggingface
from quorate.discovery.propose.joined_fields import JoinedFields
from quorate.discovery.propose.listed_columns import listed_columns
from quorate.discovery.propose.masks import find_masks, masks_among
from quorate.discovery.propose.tables import JOINED_NAME, TABLE_NAME, Family, TableSearch, tables_among
from quorate.discovery.reading import Choices
from quorate.infra.disk.file_status import exists, is_dir, is_file
from quorate.infra.formats import json_tables
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import DataError

AnyField = TypeVar("AnyField", bound=Field)

MOST_SIDE_TABLES = 20
"""Tables in and beside the folder whose columns are fields, even if they have no labels."""


class _Listing:
    """What does not depend on the roles, so that a question and its answers can share it. Raises DataError."""

    def __init__(self, source: Path, is_table: bool, choices: Choices) -> None:
        root = choices.root or images_folder(source, choices.encoding) if is_table else source
        tree = list_files(root, choices.exclude)
        self.is_huggingface = not (is_table or choices.layout) and is_huggingface(tree)
        self.masks = [] if self.is_huggingface else find_masks(tree.root, tree.images)
        self.masked = masks_among(tree.images, self.masks)
        masked = set(self.masked)
        self.tree = replace(tree, images=[path for path in tree.images if path not in masked])
        self.index = ImageIndex(tree.root, {path: {} for path in self.tree.images}, any_extension=True)


_listed = remembered(_Listing)


class Files:
    """The files of a folder, or of the folder that a table names. Raises DataError.

    masks: patterns for the files in `masked`, which `tree` no longer has.
    """

    def __init__(self, source: Path, choices: Choices) -> None:
        self.source, self.choices = source, choices
        self.is_table = not is_dir(source) and (exists(source) or has_fields(str(source)))
        if choices.root and not self.is_table:
            hint = advise("leave out {}, which says where a table's images are", Flag("root"))
            raise DataError(f"{source} is no table", hint=hint)
        listing = _listed(
            source,
            self.is_table,
            Choices(choices.layout, choices.exclude, root=choices.root, encoding=choices.encoding),
        )
        self.tree, self.masks, self.masked = listing.tree, listing.masks, listing.masked
        self.is_huggingface = listing.is_huggingface
        self.tables = TableSearch(self.tree, choices, listing.index)

    @cached_property
    def families(self) -> list[Family]:
        """The table that the user has named, or those in the folder that may have labels. Raises DataError."""
        return [table_family(self.source, self.tables)] if self.is_table else self.tables.families()

    def family_of(self, recipe: Recipe) -> Family | None:
        """The main table of a recipe, if it has one."""
        return next((own for own in self.families if own.file == recipe.file), None) if recipe.file else None

    @cached_property
    def side_tables(self) -> list[Path]:
        """The tables in the tree, and those beside its root."""
        tables = [path for path in self._all_tables if path.suffix.lower() not in (".txt", *json_tables.SUFFIXES)]
        return tables[:MOST_SIDE_TABLES]

    @cached_property
    def _all_tables(self) -> list[Path]:
        trees, above = [self.tree], self.tree.root.parent
        with suppress(DataError):
            trees.append(FileTree(above, others=[entry.name for entry in folder_entries(above)]))
        files = (
            tree.root / path
            for tree in trees
            for name in (TABLE_NAME, JOINED_NAME)
            for path in tables_among(tree, name)
        )
        return [file for file in dict.fromkeys(files) if is_file(file)]

    @cached_property
    def paths(self) -> PathFields:
        """The fields in the paths of the images."""
        return PathFields(self.tree.images)

    @cached_property
    def joined(self) -> JoinedFields:
        """Knows how each table is joined to the images. Raises DataError."""
        others = map(self.tables.side_table, self._without_labels(self.side_tables))
        return JoinedFields(self.tables, [*self.families, *filter(None, others)], self.paths)

    def _without_labels(self, tables: Sequence[Path]) -> list[Path]:
        with_labels = {sheet.file for family in self.families for sheet in family.sheets}
        return [file for file in tables if file not in with_labels]

    @cached_property
    def columns(self) -> list[ColumnField]:
        """The columns of all tables that can be joined to the images. Raises DataError."""
        return self.joined.fields(self._without_labels(self._all_tables))

    @cached_property
    def fields(self) -> list[Field]:
        """The fields that are worth showing. Raises DataError."""
        if self.is_huggingface or not self.tree.images:
            return []
        in_paths = self.paths.listed()
        return [*in_paths, *listed_columns(self.columns, self.families, in_paths)]

    def places(self, paths: Iterable[Path]) -> list[int | None]:
        """Where these images are among those of the tree, and so among the values of a field."""
        start = len(os.path.join(self.tree.root, ""))
        return [self._places.get(os.fspath(path)[start:].replace(os.sep, "/")) for path in paths]

    def for_images(self, fields: Sequence[AnyField], images: Images) -> list[AnyField]:
        """The fields with the values of only these images, in their order."""
        places = self.places(images.paths) if fields else []
        return [replace(field, values=["" if i is None else field.values[i] for i in places]) for field in fields]

    @cached_property
    def _places(self) -> dict[str, int]:
        return {path: place for place, path in enumerate(self.tree.images)}
