"""Reads a table's labels as one class or several labels, as a model needs."""

import re
from collections.abc import Sequence
from dataclasses import replace

from quorate.data.images import Images
from quorate.data.reading.cells import CHOICES, FLAGS, is_unknown
from quorate.data.reading.field_values import open_main_tables
from quorate.data.reading.fields import MAIN, Column, Flags, Selection
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import TableFile, plain
from quorate.discovery.propose.rivals import label_names


def label_title(table: TableFile, recipe: Recipe) -> str:
    """The title of a main table's column with the labels; empty if no single column has them."""
    name = plain(recipe.main_column("class") or recipe.main_column("labels"))
    return table.header[table.columns[name]] if name else ""


def with_several_labels(recipe: Recipe, known: Sequence[str]) -> Recipe:
    """The recipe for a model with several labels. A column with the name of one says which images have it."""
    tables, cells = open_main_tables(recipe), _label_cells(recipe)
    flags = tuple(title for title in tables[0].header if label_names(title) in map(label_names, known))
    if label_title(tables[0], recipe) in flags and all(cell.lower() in FLAGS or is_unknown(cell) for cell in cells):
        return recipe.with_role("labels", Flags(flags))
    if any(re.search("[,;]", name) for name in cells.intersection(known)):
        recipe = replace(recipe, separator=recipe.separator or "|")
    return recipe.with_role("labels", *recipe.roles[recipe.target])


def with_one_class(recipe: Recipe, images: Images, known: Sequence[str]) -> Recipe:
    """The recipe for a model with one class per image, unless the table lists labels. Skips several choices."""
    column, cells = Column(MAIN, recipe.main_column("labels")), _label_cells(recipe)
    single = recipe.with_role("class", column)
    if any(map(CHOICES.fullmatch, cells)):
        if any(map(CHOICES.fullmatch, known)):  # a stored run may have learned such lists as classes
            return single
        return single.with_role("skip", *recipe.roles.get("skip", ()), Selection(column, "{*choices*}"))
    has_several = any(re.search(r"[|;,\[]", cell) for cell in cells) or any(labels[1:] for labels in images.texts)
    return recipe if has_several else single


def _label_cells(recipe: Recipe) -> set[str]:
    name = plain(recipe.main_column(recipe.target))
    return {row.cell(name) for table in open_main_tables(recipe) for row in table.rows()}
