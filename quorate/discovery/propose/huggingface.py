"""Readings of the forms in which Hugging Face's library `datasets` saves images."""

import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from quorate.data.datasets.huggingface import HuggingFace
from quorate.data.findings import note
from quorate.data.reading.file_tree import FileTree
from quorate.data.reading.recipe import Recipe
from quorate.data.reading.tables import is_group_name, plain
from quorate.discovery.options import Option, Question
from quorate.discovery.propose.columns import CAPTION_NAMES, ROLE_NAMES, likely_captions
from quorate.discovery.propose.titles import label_rank
from quorate.discovery.reading import COLUMN_OF, Choices, Reading
from quorate.schemas.advice import Flag, advise
from quorate.schemas.errors import ConfigError, DataError
from quorate.schemas.experiment import Data
from quorate.schemas.validation_errors import suggestion

PACKED = re.compile(r".*\.(parquet|arrow)")
METADATA = re.compile(r"([^/]+/)?metadata\.parquet")


def is_huggingface(tree: FileTree) -> bool:
    """Whether the images are packed into its files, or described by a `metadata.parquet`."""
    return any(map((METADATA if tree.images else PACKED).fullmatch, tree.others))


def huggingface_reading(tree: FileTree, choices: Choices, cache: Path) -> Reading:
    """All splits, with the columns whose names or types fit. Raises DataError; ConfigError without the library."""
    types = HuggingFace(HuggingFace.Params(folder=tree.root, split=None)).column_types(cache)
    chosen = {**choices.columns, **_columns_of(choices.roles, types)}
    others = [name for name, kind in types.items() if kind != "Image" and name not in chosen.values()]
    columns = {
        "image": next((name for name, kind in types.items() if kind == "Image"), None),
        "group": next(filter(is_group_name, others), None),
    }
    for role in ("client", "domain"):
        columns[role] = next((name for name in others if ROLE_NAMES[role].fullmatch(plain(name))), None)
    if not chosen.keys() & {"label", "labels", "caption"}:
        columns |= _target({name: types[name] for name in others if name not in columns.values()}, tree.root)
    columns |= {"image" if role == "path" else role: name for role, name in chosen.items()}
    params = {"folder": tree.root, "split": None} | {role: name for role, name in columns.items() if name}
    unused = [name for name in others if name not in columns.values()]
    reading = Reading(
        Recipe(root=tree.root), len(tree.images), huggingface=Data(name="huggingface", params=dict(params))
    )
    text = advise(
        "columns that were not used: {} ({} gives them a role)", ", ".join(unused), Flag("role", {"ROLE": "NAME"})
    )
    return reading.with_findings(note("ignored columns", text)) if unused else reading


def _columns_of(roles: Mapping[str, Sequence[str]], types: Mapping[str, str]) -> dict[str, str | None]:
    """The roles as the data set calls them. Its only fields are its columns. Raises ConfigError."""
    if any(COLUMN_OF.get(role, "split") == "split" or len(names) > 1 for role, names in roles.items()):
        raise ConfigError("a data set of Hugging Face has its own split, and one column for each role")
    columns = {COLUMN_OF[role]: next(iter(names), None) for role, names in roles.items()}
    if unknown := next((name for name in columns.values() if name and name not in types), None):
        raise ConfigError(f"there is no field {unknown!r}", hint=suggestion(unknown, types))
    if (label := columns.get("label")) and types[label] not in ("Value", "ClassLabel"):
        columns["labels"] = columns.pop("label")
    return columns


def _target(types: dict[str, str], folder: Path) -> dict[str, str]:
    """The column with labels or captions. Raises DataError."""
    named = sorted(filter(label_rank, types), key=lambda name: label_rank(name) or ())
    names = named or [name for name, kind in types.items() if kind == "ClassLabel"]
    labels = [{"label" if types[name] in ("Value", "ClassLabel") else "labels": name} for name in names]
    if labels[1:]:
        raise Question(f"{folder}: which column has the classes?", [(Option(columns=own), "") for own in labels])
    if labels:
        return labels[0]
    if captions := [name for name in types if plain(name) in CAPTION_NAMES] or likely_captions(types):
        return {"caption": captions[0]}
    hint = (
        advise("{}, with one of: {}", Flag("column", {"label": "NAME"}), ", ".join(types))
        if types
        else "it has none besides the images"
    )
    raise DataError(f"{folder}: which column has the classes?", hint=hint)
