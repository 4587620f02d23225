"""Reads JSON and JSON Lines as a table, in the way that `workbooks` reads a sheet.

A record is a row, and its nested keys give columns such as `label.name`. The keys of a mapping give the column `key`,
and plain values the column `value`. So `{"cat": ["1.jpg", "2.jpg"]}` has two rows.

`json` parses the text. The extension does not tell JSON from JSON Lines, because `Dataset.to_json` of Hugging Face
writes lines into any file.
"""

import csv
import io
import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from quorate.infra.formats.text_encoding import decode, text_before
from quorate.schemas.collected_errors import is_skipping, raise_or_skip
from quorate.schemas.errors import DataError

SUFFIXES = (".json", ".jsonl", ".ndjson")

MOST_COLUMNS = 200

FEW_SECTIONS = 3
"""A mapping with so few keys, such as train and test, holds further mappings. One with more holds records."""

ALL_CHOICES = ".all_choices"
"""Ends the name of a further column, which has Label Studio's several choices as its CSV writes them."""

Record = dict[str, str]


def as_csv(file: Path, data: bytes) -> bytes:
    """The rows of a JSON file as CSV in UTF-8, with a header. Raises DataError."""
    try:
        return flattened(file, parse(data))
    except (ValueError, RecursionError) as e:
        raise DataError(f"cannot read {file} as JSON: {e}") from None


def flattened(file: Path, value: Any) -> bytes:
    """The same for the value that was parsed from a file. Raises DataError."""
    records = list(_records(value))
    header = list(dict.fromkeys(name for record in records for name in record))
    header.sort(key=lambda name: name.endswith(ALL_CHOICES))  # the other columns keep their numbers
    for name in (name for name in header if name.endswith(ALL_CHOICES)):
        _add_single_choices(records, name)
    if len(header) > MOST_COLUMNS:
        raise DataError(f"{file} would have more than {MOST_COLUMNS} columns", hint="save the labels as a CSV file")
    return _write_records(header, records)


def _write_records(header: list[str], records: list[Record]) -> bytes:
    """These columns of some records as CSV in UTF-8."""
    writer = csv.DictWriter(text := io.StringIO(), header, extrasaction="ignore")
    writer.writeheader()
    writer.writerows(records)
    return text.getvalue().encode(errors="replace")


def _add_single_choices(records: list[Record], column: str) -> None:
    """Fill that column for the records with one choice, which Label Studio may write as a plain text."""
    name = column.removesuffix(ALL_CHOICES)
    for record in records:
        if choice := record.get(f"{name}.choices") or record.get(name):
            record.setdefault(column, json.dumps({"choices": [choice]}, ensure_ascii=False))


def parse(data: bytes) -> Any:
    """The value of JSON, or the list of JSON Lines. Raises ValueError."""
    text = _text(data)
    try:
        return json.loads(text)
    except json.JSONDecodeError as e:
        if e.msg != "Extra data" and not (is_skipping() and _has_a_record_per_line(text)):
            raise
    values = []
    for number, line in enumerate(io.StringIO(text, newline=None), start=1):
        try:
            values += [json.loads(line.rstrip())] if line.strip() else []
        except json.JSONDecodeError as e:
            reason = f"{e.msg}: line {number} column {e.colno}"
            if not is_skipping():
                raise ValueError(reason) from None
            raise_or_skip(DataError(f"a line is not JSON: {reason}"))
    return values


def _has_a_record_per_line(text: str) -> bool:
    lines = text.splitlines()
    return 2 * sum(line.startswith("{") and line.endswith("}") for line in lines) > len(lines)


def _text(data: bytes) -> str:
    try:
        return decode(data, errors="replace" if is_skipping() else "strict").text
    except UnicodeDecodeError as e:
        line = 1 + text_before(e).count("\n")
        raise ValueError(f"line {line} is not UTF-8 text") from None


def _records(value: Any, key: str = "key") -> Iterator[Record]:
    """key: the column for the keys of a mapping."""
    if not isinstance(value, dict):
        yield from (dict(_cells(item)) for item in (value if isinstance(value, list) else [value]))
        return
    most = MOST_COLUMNS if len(value) > FEW_SECTIONS else len(value)
    for name, inner in value.items():
        is_record = isinstance(inner, dict) and len(inner) <= most and not _has_only_collections(inner)
        for record in [dict(_cells(inner))] if is_record else _records(inner, f"sub{key}"):
            yield {key: name} | record


def _has_only_collections(mapping: dict[str, Any]) -> bool:
    return all(isinstance(value, dict | list) for value in mapping.values())


def _cells(value: Any, name: str = "") -> Iterator[tuple[str, str]]:
    """The columns of one record. A list within a record stays one cell, unless it has a single item."""
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from _cells(inner, f"{name}.{key}" if name else key)
    elif isinstance(value, list) and not name:
        for number, inner in enumerate(value, start=1):
            yield from _cells(inner, f"value{number}")
    elif isinstance(value, list) and len(value) == 1:
        yield from _cells(value[0], name)
    elif isinstance(value, list) and all(isinstance(item, str) for item in value):
        yield name, " and ".join(sorted(value))
        if value and name.endswith(".choices"):
            cell = json.dumps({"choices": sorted(value)}, ensure_ascii=False)
            yield name.removesuffix(".choices") + ALL_CHOICES, cell
    elif value is not None:
        yield name or "value", value if isinstance(value, str) else json.dumps(value, ensure_ascii=False)
