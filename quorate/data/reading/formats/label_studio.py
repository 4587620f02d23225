"""The exports of Label Studio: CSV, JSON-MIN, and the full JSON, which also has skipped tasks and predictions."""

import json
import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Any
from urllib.parse import unquote

from quorate.data.reading.document import Document, Export, Record
from quorate.infra.formats.json_tables import ALL_CHOICES
from quorate.schemas.errors import DataError

ADDRESS = re.compile(r"(?:https?://[^/]+)?/data/(?:(?:local-files/)?\?d=(?P<local>.*)|upload/.*)")
"""How it names a local file, whose path is percent-encoded, or an uploaded one, which has lost its folders."""

UPLOADS = r"(?:https?://[^/]+)?/data/upload/(?:\d+/)?"
"""Where it keeps the uploaded files of a project."""

BOOKKEEPING = {"id", "annotation_id", "annotator", "created_at", "updated_at", "lead_time"}

PREFILLED = re.compile(r"label|class|predict", re.IGNORECASE)
"""A key of a task's data that was imported with it, and is no annotator's answer."""


def read(document: Document) -> Export | None:
    """Return a record for each annotation that was neither cancelled nor rejected. Raises DataError."""
    first = document.first
    is_full = isinstance(first.get("data"), dict) and isinstance(first.get("annotations"), list)
    if not (image := _image_key(first["data"] if is_full else first, is_sure=is_full or "annotation_id" in first)):
        return None
    records, controls = _of_tasks(document, image) if is_full else _of_rows(document.records, image)
    records = [record and record | {image: _path(record.get(image))} for record in records]
    return Export("Label Studio", records, image, _label_key(controls, records), prefix=UPLOADS)


def _of_rows(rows: list[Record], image: str) -> tuple[list[Record], set[str]]:
    """The rows without the open tasks, which lack the id that others have; and the keys that may be controls."""
    has_ids = any(row.get("annotation_id") for row in rows)
    answered = (row if row.get("annotation_id") or not has_ids else {} for row in rows)
    records = [{key: _without_tree(value) for key, value in row.items()} for row in answered]
    return records, {key for row in rows for key in row} - {image, *BOOKKEEPING}


def _of_tasks(document: Document, image: str) -> tuple[list[Record], set[str]]:
    """The annotations as JSON-MIN has them, and the controls. Raises DataError."""
    pairs = [(task, own) for task in document.records for own in _dicts(task.get("annotations")) if _counts(own)]
    controls = {control for _, annotation in pairs for control, _ in _choices(annotation)}
    if not controls:
        hint = "label the images with a control Choices or Taxonomy"
        raise DataError(f"{document.file}: no annotation of Label Studio gives a whole image a class", hint=hint)
    return [_data(task, image, controls) | _record(annotation) for task, annotation in pairs], controls


def _image_key(data: Record, *, is_sure: bool) -> str:
    keys = (key for key, value in data.items() if isinstance(value, str) and ADDRESS.fullmatch(value))
    return next(keys, "image" if is_sure and "image" in data else "")


def _path(address: Any) -> Any:
    found = ADDRESS.fullmatch(address) if isinstance(address, str) else None
    return unquote(found["local"]) if found and found["local"] else address


def _counts(annotation: Record) -> bool:
    reviews = _dicts(annotation.get("reviews"))
    is_rejected = annotation.get("last_action") == "rejected" or (reviews and reviews[-1].get("accepted") is False)
    return not (annotation.get("was_cancelled") or is_rejected)


def _data(task: Record, image: str, controls: set[str]) -> Record:
    data = next(iter(_dicts([task.get("data")])), {})
    return {key: value for key, value in data.items() if key == image or not (key in controls or PREFILLED.search(key))}


def _record(annotation: Record) -> Record:
    person = annotation.get("completed_by")
    annotator = person.get("id") if isinstance(person, dict) else person
    return {"annotation_id": annotation.get("id"), "annotator": annotator} | dict(_choices(annotation))


def _choices(annotation: Record) -> Iterator[tuple[str, Any]]:
    for result in _dicts(annotation.get("result")):
        if answer := _answer(result.get("value")):
            yield str(result.get("from_name")), answer


def _answer(value: Any) -> Any:
    """What a control says about the whole image, as JSON-MIN writes choices. A region has coordinates too."""
    match value:
        case {"choices": list(names), **region} if names and not region:
            return {"choices": names} if names[1:] else names[0]
        case {"taxonomy": list(branches), **region} if not region:
            return _answer({"choices": [own[-1] for own in branches if isinstance(own, list) and own]})
    return None


def _without_tree(cell: Any) -> Any:
    """The leaves of a taxonomy in place of its branches. Any other cell stays."""
    value = cell
    if isinstance(cell, str) and cell.startswith("[{"):
        with suppress(ValueError, RecursionError):
            value = json.loads(cell)
    match value:
        case [{"taxonomy": _} as tree]:
            return _answer(tree)
    return cell


def _dicts(values: Any) -> list[Record]:
    return [value for value in values if isinstance(value, dict)] if isinstance(values, list) else []


def _label_key(controls: set[str], records: list[Record]) -> str:
    """The column of the only control. With several, the user or their titles must say which one it is."""
    if len(controls) != 1:
        return ""
    (control,) = controls
    return control + ALL_CHOICES * any(isinstance(record.get(control), dict) for record in records)
