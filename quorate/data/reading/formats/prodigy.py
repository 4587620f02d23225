"""Prodigy's JSON Lines. It suggests a label or some options, and only the `answer` "accept" makes them true."""

import json

from quorate.data.reading.document import Document, Export, Record

OWN_KEYS = ("_view_id", "_input_hash", "_task_hash")


def read(document: Document) -> Export | None:
    """Return the accepted labels. One that somebody else has rejected for the same image is left out too."""
    first = document.first
    if not (document.is_json and {"answer", "image"} <= first.keys() and first.keys() & OWN_KEYS):
        return None
    answers = [(task.get("answer"), _record(task)) for task in document.records]
    rejected = {(own["image"], own["label"]) for answer, own in answers if answer == "reject"}
    records = [
        own if answer == "accept" and (own["image"], own["label"]) not in rejected else {} for answer, own in answers
    ]
    return Export("Prodigy", records, image="image", label="label")


def _record(task: Record) -> Record:
    """The image itself may be in the key `image`. Its file is then in `path` or `meta`."""
    meta = task["meta"] if isinstance(task.get("meta"), dict) else {}
    image = str(task.get("image", ""))
    if image.startswith("data:"):
        image = str(task.get("path") or meta.get("file", ""))
    annotator = task.get("_annotator_id") or task.get("_session_id")
    return {"image": image, "label": _label(task), "annotator": annotator, "meta": meta}


def _label(task: Record) -> str:
    match task.get("accept"):
        case [option]:
            return str(option)
        case list(options):
            return json.dumps(options, ensure_ascii=False) if options else ""
    return str(task.get("label") or "")
