"""What a model of parameters accepts: each parameter with its default, its values, and its meaning.

The meanings stand in the docstrings of the models, as `name: meaning.`; `a, b: meaning.` explains two at once.
"""

import inspect
import json
import re
import textwrap
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from pydantic import BaseModel

WORDS = {"integer": "whole number", "array": "list", "null": "null", "object": "mapping", "string": "text"}
LIMITS = {"exclusiveMinimum": "above", "minimum": "from", "exclusiveMaximum": "below", "maximum": "up to"}

WIDTH = 120
"""Characters of a line on the terminal, as in docstrings."""


@dataclass(frozen=True)
class Parameter:
    """One parameter. default: as JSON, null if a value must be given. values: what it may be, in words."""

    name: str
    default: str | None
    values: str
    meaning: str


def parameters(model: type[BaseModel]) -> tuple[Parameter, ...]:
    """The parameters of a model in their order."""
    if not model.model_fields:
        return ()
    schema, said = model.model_json_schema(), _meanings(model)
    return tuple(
        Parameter(name, _default(field), _values(field, schema.get("$defs", {})), said.get(name, ""))
        for name, field in schema["properties"].items()
    )


def parameters_as_text(model: type[BaseModel]) -> str:
    """Each parameter with its default and values in a line, and its meaning below that."""
    lines = [f"Parameters: {introduction(model)}".rstrip()] if model.model_fields else []
    for p in parameters(model):
        lines += [f"  {p.name} = {p.default or '(no default)'}  {p.values}".rstrip()]
        lines += textwrap.wrap(p.meaning, WIDTH, initial_indent=" " * 6, subsequent_indent=" " * 6)
    return "\n".join(lines)


def parameter_table(rows: Iterable[Parameter]) -> list[str]:
    """The lines of a Markdown table."""
    cells = [(f"`{p.name}`", f"`{p.default}`" if p.default else "", p.values, p.meaning) for p in rows]
    lines = ["| key | default | values | meaning |", "| --- | --- | --- | --- |"]
    return lines + [f"| {' | '.join(cell.replace('|', chr(92) + '|') for cell in row)} |" for row in cells]


def introduction(model: type[BaseModel]) -> str:
    """What the model's own docstring says before it explains the first parameter."""
    return _parts(model, model)[0].strip()


def _meanings(model: type[BaseModel]) -> dict[str, str]:
    """The meaning of each parameter, from the docstring nearest to the model that explains it."""
    found: dict[str, str] = {}
    for base in reversed([c for c in model.__mro__ if issubclass(c, BaseModel)]):
        _, *rest = _parts(base, model)
        for names, meaning in zip(rest[::2], rest[1::2], strict=True):
            found |= dict.fromkeys(names.split(", "), meaning.strip().removesuffix("."))
    return found


def _parts(described: type[BaseModel], model: type[BaseModel]) -> list[str]:
    """A docstring as [introduction, names, meaning, names, meaning, ...]."""
    text = " ".join(inspect.cleandoc(described.__dict__.get("__doc__") or "").split())
    name = "|".join(map(re.escape, model.model_fields))
    return re.split(rf"(?:^|(?<=[.;)] ))((?:{name})(?:, (?:{name}))*): ", text) if name else [text]


def _default(field: Mapping[str, Any]) -> str | None:
    """The default as JSON. A plugin without parameters is written as its name."""
    value: Any = field.get("default")
    is_name = isinstance(value, dict) and value.keys() == {"name", "params"} and not value["params"]
    return json.dumps(value["name"] if is_name else value, ensure_ascii=False) if "default" in field else None


def _values(field: Mapping[str, Any], definitions: Mapping[str, Any]) -> str:
    """The values that a field of a JSON schema may have, in words."""
    if kind := field.get("$ref", "").rpartition("/")[2]:
        return "plugin" if kind == "Choice" else _values(definitions[kind], definitions)
    if "discriminator" in field:
        return " or ".join(field["discriminator"]["mapping"])
    if "anyOf" in field:
        return " or ".join(dict.fromkeys(_values(part, definitions) for part in field["anyOf"]))
    if "enum" in field:
        return " or ".join(map(str, field["enum"]))
    kind = str(field.get("const") or field.get("type") or "")
    items = _values(field["items"], definitions) if "items" in field else ""
    name = f"list of {items}" if items else WORDS.get(kind, kind)
    limits = [key for key in LIMITS if key in field and not (key == "minimum" and "exclusiveMinimum" in field)]
    return " ".join([name, *(f"{LIMITS[key]} {field[key]:,}" for key in limits)])
