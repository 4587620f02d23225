"""Describes the formats that programs read, and compares them with their records in tests/releases/formats/.

A record is a name, and below it indented lines. For JSON, a line has the path of a key and its types. In a path, `[]`
stands for each item of an array, `[0]` for the first item of a tuple, and `*` for any key. A `?` after a path says that
the key may be left out. A type with a capital letter has a record of its own.
"""

import json
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from pathlib import Path
from typing import Any

from pydantic import TypeAdapter
from pydantic.json_schema import GenerateJsonSchema

RECORDS = Path(__file__).parents[1] / "releases" / "formats"
TYPES = {dict: "object", list: "array", str: "string", bool: "boolean", int: "integer", float: "number"}


def read_records(file: str) -> dict[str, list[str]]:
    """The lines of each record in a file."""
    records: dict[str, list[str]] = {}
    for line in (RECORDS / file).read_text(encoding="utf-8").splitlines():
        if line.startswith(" "):
            records[next(reversed(records))].append(line.strip())
        elif line and not line.startswith("#"):
            assert line not in records, f"{file} has two records of {line}"
            records[line] = []
    return records


def assert_recorded(file: str, name: str, lines: Iterable[str]) -> None:
    """Fail unless a record has exactly these lines. Nothing rewrites a record, so no line gets lost by accident."""
    found, recorded = list(lines), read_records(file).get(name, [])
    assert found, f"`{name}` is empty"
    problems = []
    if lost := [line for line in recorded if line not in found]:
        problems += [
            f"`{name}` has lost or changed these parts. Programs rely on them, so restore them:",
            *indent(lost),
        ]
    if new := [line for line in found if line not in recorded]:
        advice = f"If they are to stay for good, copy the lines below `{name}` in tests/releases/formats/{file}:"
        problems += [f"`{name}` has new parts. {advice}", *indent(new)]
    if problems:
        raise AssertionError("\n".join(problems))


def indent(lines: Iterable[str]) -> list[str]:
    return [f"  {line}" for line in lines]


def shape_of(document: Any, maps: Collection[str] = ()) -> list[str]:
    """The lines that describe a JSON document.

    maps: the paths of objects whose keys are data, such as owners. A key that is a number is always data.
    """
    values: dict[str, list[Any]] = defaultdict(list)

    def visit(value: Any, path: str) -> None:
        values[path].append(value)
        for key, inner in value.items() if isinstance(value, dict) else ():
            visit(inner, f"{path}.{'*' if path in maps or key.lstrip('-').isdigit() else key}")
        for inner in value if isinstance(value, list) else ():
            visit(inner, f"{path}[]")

    def is_optional(path: str) -> bool:
        parent, _, key = path.rpartition(".")
        objects = [value for value in values.get(parent, ()) if isinstance(value, dict)]
        return not path.endswith(("[]", "*")) and bool(path) and not all(key in one for one in objects)

    visit(document, "")
    return _lines(
        (path + "?" * is_optional(path), TYPES.get(type(value), "null")) for path in values for value in values[path]
    )


class _AsWritten(GenerateJsonSchema):
    """A dump has every field, with or without a default, unless the field has `exclude_if`."""

    def field_is_required(self, field: Any, total: bool) -> bool:
        return field.get("serialization_exclude_if") is None


def shape_of_model(model: type, apart: Collection[str] = ()) -> list[str]:
    """The lines that describe all that a model can write. apart: the names of models with records of their own."""
    schema = TypeAdapter(model).json_schema(mode="serialization", schema_generator=_AsWritten)
    definitions = schema.get("$defs", {})

    def visit(part: dict[str, Any], path: str, mark: str = "") -> Iterator[tuple[str, str]]:
        if name := part.get("$ref", "").rpartition("/")[2]:
            yield from [(path + mark, name)] if path and name in apart else visit(definitions[name], path, mark)
        elif "anyOf" in part:
            for choice in part["anyOf"]:
                yield from visit(choice, path, mark)
        elif "enum" in part or "const" in part:
            yield from ((path + mark, json.dumps(value)) for value in part.get("enum") or [part["const"]])
        else:
            yield path + mark, part.get("type", "any")
            for step, inner, is_optional in _parts_of(part):
                yield from visit(inner, path + step, "?" * is_optional)

    return _lines(visit(schema, ""))


def _parts_of(schema: dict[str, Any]) -> Iterator[tuple[str, dict[str, Any], bool]]:
    """For each part of an object or array: the step to it, its schema, and whether it may be left out."""
    for key, inner in schema.get("properties", {}).items():
        yield f".{key}", inner, key not in schema.get("required", ())
    for inner in (*schema.get("patternProperties", {}).values(), schema.get("additionalProperties", False)):
        if inner is not False:
            yield ".*", {} if inner is True else inner, False
    for place, inner in enumerate(schema.get("prefixItems", ())):
        yield f"[{place}]", inner, False
    if "items" in schema:
        yield "[]", schema["items"], False


def _lines(typed_paths: Iterable[tuple[str, str]]) -> list[str]:
    types: dict[str, set[str]] = defaultdict(set)
    for path, kind in typed_paths:
        types[path or "."].add(kind)
    return [f"{path}: {' | '.join(sorted(kinds))}" for path, kinds in types.items()]


def assert_written_by(model: Any, document: Any) -> None:
    """Fail unless the document is exactly what this type writes, so that the record of the type holds for it."""
    adapter = TypeAdapter(model)
    written = json.loads(adapter.dump_json(adapter.validate_json(json.dumps(document)), by_alias=True))
    assert written == document
    assert sorted(shape_of(written)) == sorted(shape_of(document))  # 1, 1.0 and True are equal in Python
