"""Reduces a message to the fields and keys that a list of `disclosure` names."""

from collections.abc import Iterable, Mapping, Set
from typing import Any

from pydantic import BaseModel

Listed = Set[tuple[str, str]]
"""Fields, each with the name of its class, and keys, each with the name of its dictionary."""

KEYED = ("metrics", "comparisons")
"""The dictionaries whose keys say what a value means, and must be listed like fields."""


def listed(groups: Iterable[Mapping[str, str]]) -> Listed:
    """All that these groups name. Each has the form of `Disclosure.fields`."""
    return {(kind, name) for group in groups for kind, names in group.items() for name in names.split()}


def listed_part[Model: BaseModel](model: Model, allowed: Listed) -> Model:
    """The model with only the allowed fields and keys, at any depth.

    Other fields get their defaults. One without a default is missing, so the receiver refuses the message.
    """
    return type(model).model_construct(**listed_fields(model, allowed))


def listed_fields(message: object, allowed: Listed) -> dict[str, Any]:
    """The allowed fields of a model or a dataclass, each with only its allowed parts."""
    kind = type(message).__name__
    fields = vars(message)
    return {name: _listed_value(name, value, allowed) for name, value in fields.items() if (kind, name) in allowed}


def _listed_value(field: str, value: Any, allowed: Listed) -> Any:
    if isinstance(value, BaseModel):
        return listed_part(value, allowed)
    if isinstance(value, dict):
        keys = [key for key in value if field not in KEYED or (field, key) in allowed]
        return {key: _listed_value(field, value[key], allowed) for key in keys}
    if isinstance(value, tuple | list):
        return type(value)(_listed_value(field, part, allowed) for part in value)
    return value
