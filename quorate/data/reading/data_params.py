"""Converts between a recipe and the section `data` of an experiment."""

from collections.abc import Sequence
from typing import Any, get_args

from quorate.data.datasets.csv import Csv
from quorate.data.datasets.folder import Folder
from quorate.data.reading.fields import MAIN, field_text
from quorate.data.reading.recipe import Recipe, Role
from quorate.data.reading.tables import Join
from quorate.data.reading.unknown_labels import short_form
from quorate.schemas.base import Frozen
from quorate.schemas.experiment import Data


def recipe_of(data: Data, *, opens_tables: bool = True) -> Recipe | None:
    """The recipe of the data sets `folder` and `csv`; None for others. Raises DataError.

    opens_tables: find the columns that older experiments do not name, such as `label`.
    """
    if data.name == "csv":
        return Csv.Params.model_validate(data.params).recipe(opens_tables=opens_tables)
    return Folder.Params.model_validate(data.params).recipe() if data.name == "folder" else None


def data_of(recipe: Recipe) -> Data:
    """The data set that reads by a new recipe, without the parameters that have their defaults."""
    tables = {name: _join_params(join) for name, join in recipe.tables.items()}
    roles = {
        role: _short([field_text(field, recipe.tables) for field in recipe.roles[role]])
        for role in get_args(Role)
        if role in recipe.roles and not (role == recipe.target and recipe.flags)
    }
    params = {
        "layout": list(recipe.layout),
        "exclude": list(recipe.exclude),
        "label_columns": list(recipe.flags),
        "one_hot": bool(recipe.flags) and recipe.target == "class",
        "unknown_labels": short_form(recipe.unknown_labels) if recipe.label_columns else None,
        "separator": recipe.separator,
        "roles": roles,
        "tables": {name: join for name, join in tables.items() if name != MAIN},
        "groups": [rule.model_dump() if isinstance(rule, Frozen) else rule for rule in recipe.groups],
        "split_lists": recipe.split_lists,
        "classes": dict(recipe.classes),
        "match": recipe.match if recipe.tables or recipe.split_lists else None,
        "only_bare_names": recipe.only_bare_names,
        "keep": list(recipe.keep),
        "drop": list(recipe.drop),
        "on_unreadable": "skip" if recipe.on_unreadable == "skip" else None,
    }
    paths = {key: path for key, path in (("file", recipe.file), ("root", recipe.root)) if path}
    given = {key: value for key, value in params.items() if value}
    return Data(name="csv" if recipe.file else "folder", params={**paths, **tables.get(MAIN, {}), **given})


def _join_params(join: Join) -> dict[str, Any]:
    return join.model_dump(mode="json", exclude_defaults=True) | ({"key": _short(join.key)} if join.key else {})


def _short(texts: Sequence[str]) -> str | list[str]:
    return texts[0] if len(texts) == 1 else list(texts)
