"""Captions in JSON: COCO's, Karpathy's, studies with reports, and plain records."""

import json
import math
import re
from collections.abc import Collection, Iterator
from typing import Any

from quorate.data.reading.caption_files import are_phrases
from quorate.data.reading.cells import MAX_CAPTION
from quorate.data.reading.document import Document, Export
from quorate.data.reading.part_names import part_named
from quorate.infra.formats import json_tables
from quorate.infra.formats.tables import LONGEST
from quorate.infra.formats.text_encoding import decode
from quorate.schemas.errors import DataError
from quorate.schemas.validation_errors import shorten

IMAGE = "captioned_image"
"""The first column of the captions in a JSON file. With any other `key`, the file is read as plain records."""

STUDY = "study"
"""The column that joins the images of a record with several."""

IMAGE_KEYS = ("file_name", "filename", "image", "image_path", "file", "path", "file_path", "filepath", "image_paths")
CAPTION_KEYS = ("caption", "captions", "sentences", "text", "description")
BOOKKEEPING = ("id", "imgid", "cocoid", "license", "width", "height", "date_captured", "coco_url", "flickr_url")

_CAPTION_KEY = re.compile(r'"(captions?|sentences)"\s*:')


class BrokenJson(DataError):
    """A JSON file cannot be read, so it may or may not have captions."""


class BadCaptions(BrokenJson):
    """A JSON file has captions, according to its keys or its name, but is broken."""


def read(document: Document) -> Export | None:
    """Return a record for each image. One with an empty list of captions has an empty record. Raises DataError."""
    if not document.is_json:
        return None
    file = document.file
    is_meant = bool(_CAPTION_KEY.search(decode(document.data, errors="replace").text))
    try:
        entries = _entries(document.json if document.json is not None else _parsed(document, is_meant=is_meant))
        if not any(map(_may_have_caption, _dicts(entries))):
            return None
        rows = [_row(view, f"entry {number}") for number, entry in enumerate(entries, 1) for view in _views(entry)]
    except (ValueError, RecursionError) as e:
        if is_meant:
            raise BadCaptions(f"{file}: {e}", hint="correct this JSON file") from None
        return None
    for number, row in enumerate(rows, start=1):
        if (size := sum(map(len, row.values()))) > LONGEST // 2:  # the table doubles quotation marks
            error = BadCaptions if is_meant else BrokenJson
            raise error(f"{file}: entry {number} has {size:,} characters", hint="shorten it")
    titles = set(list(dict.fromkeys(name for row in rows for name in row))[: json_tables.MOST_COLUMNS])
    return Export("captions in JSON", [{key: row[key] for key in row if key in titles} for row in rows], IMAGE)


def _parsed(document: Document, *, is_meant: bool) -> Any:
    """The value of a file that the document has not parsed. Raises BrokenJson."""
    if document.has_boxes and not is_meant:
        return None
    try:
        return json_tables.parse(document.data)
    except (ValueError, RecursionError) as e:
        error = BadCaptions if is_meant or "caption" in document.file.name.lower() else BrokenJson
        raise error(f"{document.file}: not valid JSON: {e}", hint="correct this file, or move it away") from None


def _entries(value: Any) -> list[Any]:
    """The records of COCO's file, of Karpathy's, of a list, of a list for each part, or of a mapping from names."""
    match value:
        case {"images": list(images), "annotations": list(notes)} if any("caption" in own for own in _dicts(notes)):
            return _with_annotations(images, notes)
        case {"images": list(entries)} | {"annotations": list(entries)} | list(entries):
            return entries
        case dict() if parts := {name: own for name, own in value.items() if part_named(name) and _are_records(own)}:
            return [{"split": name} | entry for name, own in parts.items() for entry in own]
        case dict() if any(_dicts(value.values())):
            return [{"file": name} | own if isinstance(own, dict) else own for name, own in value.items()]
        case dict() if 2 * len(texts := set(map(str, value.values()))) > len(value) and are_phrases(texts, 3):
            return [{"file": name, "caption": own} for name, own in value.items()]
    return []


def _are_records(value: Any) -> bool:
    return isinstance(value, list) and all(isinstance(entry, dict) for entry in value)


def _views(entry: Any) -> list[Any]:
    """An entry for each image that a record lists. They get the same STUDY, so that they can stay together."""
    key = next((key for key in IMAGE_KEYS if key in entry), None) if isinstance(entry, dict) else None
    if not (key and isinstance(paths := entry[key], list) and paths):
        return [entry]
    return [{STUDY: paths[0]} | entry | {key: path} for path in paths]


def _may_have_caption(entry: dict[str, Any]) -> bool:
    """Whether an entry names an image, and has a usual key for captions or a phrase under another one."""
    phrases = (are_phrases([_cell(own)], 3) for key, own in entry.items() if key not in IMAGE_KEYS)
    return bool(_first(entry, IMAGE_KEYS) and (_first(entry, CAPTION_KEYS) or any(phrases)))


def _dicts(values: Collection[Any]) -> Iterator[dict[str, Any]]:
    return (value for value in values if isinstance(value, dict))


def _with_annotations(images: list[Any], notes: list[Any]) -> list[dict[str, Any]]:
    """COCO's images, each with its captions. Raises ValueError."""
    by_id: dict[str, dict[str, Any]] = {}
    for number, image in enumerate(images, start=1):
        if not isinstance(image, dict) or "id" not in image or str(image["id"]) in by_id:
            raise ValueError(f"entry {number} of `images` has no `id` of its own")
        by_id[str(image["id"])] = image | {"caption": []}
        if not _first(image, IMAGE_KEYS):
            raise ValueError(f"entry {number} of `images` has no `file_name`")
    for number, note in enumerate(notes, start=1):
        fields = note if isinstance(note, dict) else {}
        image_id = str(fields.get("image_id"))
        at = f"entry {number} of `annotations` (id {shorten(str(fields.get('id')))}, image_id {shorten(image_id)})"
        if image_id not in by_id:
            raise ValueError(f"{at} names none of the `images`")
        captions = _captions(fields.get("caption"), at)
        if any(len(text) > MAX_CAPTION for text in captions):
            raise ValueError(f"{at}: the caption has more than {MAX_CAPTION:,} characters")
        by_id[image_id]["caption"] += captions
    return list(by_id.values())


def _row(entry: Any, at: str) -> dict[str, Any]:
    """The cells of one entry. Raises ValueError."""
    if not (isinstance(entry, dict) and isinstance(name := _first(entry, IMAGE_KEYS), str)):
        raise ValueError(f"{at} names no image file")
    if _first(entry, CAPTION_KEYS) == []:
        return {}
    if (folder := entry.get("filepath")) and isinstance(folder, str):
        name = folder if folder.endswith(name) else f"{folder.rstrip('/')}/{name}"
    cells = {key: _cell(own) for key, own in entry.items() if key not in (IMAGE, *IMAGE_KEYS, *BOOKKEEPING)}
    if cells.get("split") == "restval":  # Karpathy's further training images
        cells["split"] = "train"
    if "sentences" in cells and "caption" not in cells:
        cells["caption"] = cells.pop("sentences")
    return {IMAGE: name} | {key: cell for key, cell in cells.items() if cell or key in CAPTION_KEYS}


def _cell(value: Any) -> str:
    """A plain value or a list of texts. All else is an empty cell, which only the column of the captions refuses."""
    if isinstance(value, str | int) or (isinstance(value, float) and not math.isnan(value)):
        return str(value)
    try:
        cell = json.dumps(_captions(value, ""), ensure_ascii=False)
    except ValueError:
        return ""
    return cell.replace("' '", "'\\u0020'")  # or it looks like a NumPy array


def _first(entry: dict[str, Any], keys: Collection[str]) -> Any:
    return next((entry[key] for key in keys if key in entry), None)


def _captions(value: Any, at: str) -> list[str]:
    """The texts of a caption, of Karpathy's sentence, or of a list of these. Raises ValueError."""
    match value:
        case list():
            return [text for own in value for text in _captions(own, at)]
        case str(text) | {"raw": str(text)} | {"caption": str(text)} if text.strip():
            return [" ".join(text.split())]
        case {"tokens": list(tokens)} if all(isinstance(token, str) for token in tokens):
            return _captions(" ".join(tokens), at)
    raise ValueError(f"{at}: a caption is missing, empty or not a text")
