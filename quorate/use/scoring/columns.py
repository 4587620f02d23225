"""The value of each image for `--by`: from a column of its table, from its folders, or from a DICOM tag.

`PatientAge` is in whole years. Other columns of a Hugging Face data set cannot be used.
"""

import re
from collections.abc import Sequence
from dataclasses import replace
from importlib.util import find_spec
from math import isfinite
from pathlib import Path

import numpy as np

from quorate.data.reading.cells import MISSING, whole_numbers
from quorate.data.reading.field_values import find_images
from quorate.data.reading.fields import MAIN, Column
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import is_group_name, plain
from quorate.data.splitting.owners import owners_of
from quorate.discovery.propose.columns import ROLE_NAMES
from quorate.discovery.reading import COLUMN_OF
from quorate.infra.terminal.formatting import listed
from quorate.pixels.image_files import tag_of
from quorate.schemas.errors import ConfigError
from quorate.schemas.names import normalise_name, reading
from quorate.schemas.validation_errors import shorten
from quorate.use.labelled.source import Labelled

EMPTY = "(empty)"
MOST_NUMBERS, MOST_VALUES = 12, 200
"""A column with more different numbers is cut at its quartiles. One with more different texts is refused."""

OWNER_OR_ID = re.compile(r"(.*[ _-])?(owner|client|site|hospital|clinic|lab|domain|id|no|nr|code)s?")
"""The end of the name of a column whose numbers are names."""

DECIMAL_COMMA = re.compile(r"[-+]?(0,\d+|\d+,(\d\d?|\d{4,}))")
"""A number whose comma cannot separate thousands. It tells what `1,250` means in the same column."""


def split_by(name: str, labelled: Labelled) -> dict[str, list[int]]:
    """The images that have each value of a column, with the values in order. Raises ConfigError, DataError."""
    texts = ["" if text in MISSING else normalise_name(text) for text in _texts(name, labelled)]
    spelled = {reading(text): text for text in sorted(set(texts), reverse=True)}
    whole, is_owner = whole_numbers(spelled), _has_role(name, labelled, "owner", "domain")
    texts = [spelled[whole.get(key, key)] for key in map(reading, texts)]
    names = _number_names(texts, are_names=is_owner or _has_ids(name, labelled))
    names |= {text: text for text in sorted(set(texts) - {"", *names}, key=reading)}
    found: dict[str, list[int]] = {value: [] for value in names.values()}
    for place, text in enumerate(texts):
        found.setdefault(names.get(text, EMPTY), []).append(place)
    if len(found) > MOST_VALUES and not is_owner:
        message = f"the column {shorten(name)!r} has {len(found):,} different values"
        raise ConfigError(message, hint=f"take one with {MOST_VALUES} at most")
    return found


def _has_role(name: str, labelled: Labelled, *roles: str) -> bool:
    """Whether a column gives the images one of these roles, or is called like it."""
    recipe = labelled.recipe
    titles = [recipe.main_column(role) for role in roles]
    titles += [recipe.old.group.title] if "group" in roles and recipe.old and recipe.old.group else []
    places = [table.columns for table in labelled.tables if plain(name) in table.columns]
    is_column = any(own[plain(name)] == own.get(plain(title)) for own in places for title in titles if title)
    return is_column or plain(name) in {*roles, *(COLUMN_OF[role] for role in roles)}


def _has_ids(name: str, labelled: Labelled) -> bool:
    """Whether the numbers of a column name patients, places or things, so that a range of them means nothing."""
    words = plain(re.sub(r"(?<=[a-z])(?=[A-Z])", " ", name))
    is_named = (
        OWNER_OR_ID.fullmatch(words)
        or ROLE_NAMES["client"].fullmatch(words.removesuffix("number").strip(" _-"))
        or is_group_name(name)
    )
    return bool(is_named) or _has_role(name, labelled, "group", "class")


def _texts(name: str, labelled: Labelled) -> Sequence[str]:
    paths = labelled.images.paths
    titles, cells = column_cells(plain(name), labelled.recipe)
    if cells:
        return [cells.get(path, "") for path in paths]
    parts = {"domain": labelled.images.domains, "split": labelled.images.parts, "group": labelled.images.groups}
    own = {title: values for title, values in parts.items() if values}
    if plain(name) == "owner":
        return _owners(labelled)
    if plain(name) in own:
        return own[plain(name)]
    if find_spec("pydicom") and any(tags := [tag_of(path, name) for path in paths]):
        return tags
    hint = f"there are {listed(list(dict.fromkeys([*titles, 'owner', *own])))}, and DICOM tags such as PatientSex"
    hint += "" if titles else "; for a column of a table, name that table in place of the folder"
    raise ConfigError(f"the images have no column {shorten(name)!r}", hint=hint)


def _owners(labelled: Labelled) -> Sequence[str]:
    """As the data name them, or as the partition of an experiment divides the images, or else the domains."""
    images = labelled.images
    if images.clients or not (labelled.experiment and labelled.data.partition):
        return images.clients or images.domains
    owners = owners_of(images, labelled.data, seed=labelled.experiment.seed)
    names = {path: name for name, owner in (owners.clients | owners.held_out).items() for path in owner.images.paths}
    return [names.get(path, "") for path in images.paths]


def column_cells(name: str, recipe: Recipe) -> tuple[list[str], dict[Path, str]]:
    """The titles in a recipe's tables, and each image's cell in one column. Its first row in the main table counts."""
    if not recipe.tables:
        return [], {}
    _, fields = find_images(recipe if recipe.file else replace(recipe, layout=("**",)))
    tables = {plain(title): table for table in recipe.tables for title in fields.table(table).header}
    cells = []
    if recipe.file and any(name in file.columns for file in fields.table(MAIN).files):
        cells = fields.from_rows(Column(MAIN), lambda rows: rows[0].cell(name) if rows else "")
    elif name in tables:
        cells = fields.of(Column(tables[name], name))
    return list(tables), dict(zip(fields.index.files.values(), cells, strict=False))


def _number(text: str, comma: str) -> float | None:
    try:
        number = float(text.replace(",", comma))
    except ValueError:
        return None
    return number if isfinite(number) and "_" not in text else None


def _number_names(texts: Sequence[str], *, are_names: bool) -> dict[str, str]:
    """The row of each text that is a number, by size: the number itself, or the range of its quarter of the images."""
    comma = "." if any(map(DECIMAL_COMMA.fullmatch, texts)) else ""
    numbers = {text: number for text in sorted(set(texts)) if (number := _number(text, comma)) is not None}
    ordered = sorted(numbers, key=numbers.__getitem__)
    if are_names or len(ordered) <= MOST_NUMBERS:
        return {text: text for text in ordered}
    ranks = {text: rank for rank, text in enumerate(ordered)}
    ends = np.quantile([ranks[text] for text in texts if text in ranks], [0.25, 0.5, 0.75], method="lower")
    parts = [part.tolist() for part in np.split(np.array(ordered), np.unique(ends).astype(int) + 1)]
    return {text: f"{part[0]} to {part[-1]}" if len(part) > 1 else text for part in parts for text in part}
