"""The exports of Label Studio: CSV, JSON-MIN, and the full JSON, which also has skipped tasks and predictions."""

import re
from collections.abc import Iterator
from typing import Any
from urllib.parse import unquote

from quorate.data.reading.document import Document, Export, Record
from quorate.infra.formats.json_tables import ALL_CHOICES

ADDRESS = re.compile(r"(?:https?://[^/]+)?/data/(?:(?:local-files/)?\?d=(?P<local>.*)|upload/.*)")
"""How it names a local file, whose path is percent-encoded, or an uploaded one, which has lost its folders."""

BOOKKEEPING = {"id", "annotation_id", "annotator", "created_at", "updated_at", "lead_time"}


def read(document: Document) -> Export | None:
    """Return a record for each annotation that was not cancelled."""
    first = document.first
    is_full = isinstance(first.get("data"), dict) and isinstance(first.get("annotations"), list)
    if not (image := _image_key(first["data"] if is_full else first, is_sure=is_full or "annotation_id" in first)):
        return None
    records = [own for task in document.records for own in _annotations(task)] if is_full else document.records
    records = [record and record | {image: _path(record.get(image))} for record in records]
    given = first["data"].keys() if is_full else ()
    controls = {key for record in records for key in record} - {image, *given, *BOOKKEEPING}
    return Export("Label Studio", records, image, _label_key(controls, records))


def _image_key(data: Record, *, is_sure: bool) -> str:
    keys = (key for key, value in data.items() if isinstance(value, str) and ADDRESS.fullmatch(value))
    return next(keys, "image" if is_sure and "image" in data else "")


def _path(address: Any) -> Any:
    found = ADDRESS.fullmatch(address) if isinstance(address, str) else None
    return unquote(found["local"]) if found and found["local"] else address


def _annotations(task: Record) -> Iterator[Record]:
    """The annotations of a task, as JSON-MIN has them."""
    for annotation in _dicts(task.get("annotations")):
        if not annotation.get("was_cancelled"):
            person = annotation.get("completed_by")
            annotator = person.get("id") if isinstance(person, dict) else person
            data = next(iter(_dicts([task.get("data")])), {})
            yield data | {"annotation_id": annotation.get("id"), "annotator": annotator} | dict(_choices(annotation))


def _choices(annotation: Record) -> Iterator[tuple[str, Any]]:
    for result in _dicts(annotation.get("result")):
        match result:
            case {"from_name": str(control), "value": {"choices": list(choices)}} if choices:
                yield control, {"choices": choices} if choices[1:] else choices[0]


def _dicts(values: Any) -> list[Record]:
    return [value for value in values if isinstance(value, dict)] if isinstance(values, list) else []


def _label_key(controls: set[str], records: list[Record]) -> str:
    """The column of the only control. With several, the user or their titles must say which one it is."""
    if len(controls) != 1:
        return ""
    (control,) = controls
    return control + ALL_CHOICES * any(isinstance(record.get(control), dict) for record in records)
