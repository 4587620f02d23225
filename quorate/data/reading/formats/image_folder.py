"""The `metadata.jsonl` of Hugging Face's ImageFolder, if it has labels. `file_name` starts at the file's folder."""

import json
from typing import Any

from quorate.data.reading.document import Document, Export
from quorate.data.reading.formats.captions import CAPTION_KEYS


def read(document: Document) -> Export | None:
    """Return its records. Their keys say which has the label."""
    if document.file.name != "metadata.jsonl" or "file_name" not in document.first:
        return None
    if document.first.keys() & CAPTION_KEYS and not document.first.keys() & {"label", "labels"}:
        return None
    records = [{key: _cell(value) for key, value in record.items()} for record in document.records]
    return Export("ImageFolder", records, image="file_name")


def _cell(value: Any) -> Any:
    return json.dumps(value, ensure_ascii=False) if isinstance(value, list) else value
