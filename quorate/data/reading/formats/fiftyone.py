"""The `labels.json` of FiftyOne's classification data set. Its images lie in the folder `data` beside it."""

import json
from typing import Any

from quorate.data.reading.document import Document, Export
from quorate.schemas.errors import DataError


def read(document: Document) -> Export | None:
    """Return the name of each image's class. An image with null has no label."""
    match document.json:
        case {"classes": list() | None as classes, "labels": dict(labels)}:
            try:
                records = [_record(name, target, classes) for name, target in labels.items()]
            except LookupError as e:
                raise DataError(f"{document.file}: {e.args[0]}", hint="export the data set again") from None
            return Export("FiftyOne", records, image="path", label="label")
    return None


def _record(name: str, target: Any, classes: list[Any] | None) -> dict[str, str]:
    if target is None:
        return {}
    if isinstance(target, list):
        return {"path": f"data/{name}", "label": json.dumps([_name(own, classes) for own in target])}
    return {"path": f"data/{name}", "label": _name(target, classes)}


def _name(target: Any, classes: list[Any] | None) -> str:
    """Raises LookupError."""
    if isinstance(target, dict):
        target = target.get("label")
    if not isinstance(target, int | str):
        raise LookupError("an entry has no label")
    if isinstance(target, str) or not classes:
        return str(target)
    if not 0 <= target < len(classes):
        raise LookupError(f"the label {target} is none of its {len(classes)} classes")
    return str(classes[target])
