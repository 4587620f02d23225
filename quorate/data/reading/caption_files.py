"""Reads the captions that are in no plain table: those in JSON, and those in a text file beside each image."""

import json
import math
import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import pairwise
from pathlib import Path
from typing import Any

from quorate.data._opened_once import remembered
from quorate.data.reading.cells import MAX_CAPTION, parse_caption
from quorate.data.reading.part_names import part_named
from quorate.infra.disk.files import os_errors, read_whole
from quorate.infra.formats import json_tables
from quorate.infra.formats.tables import LARGEST, LONGEST, Table
from quorate.infra.formats.text_encoding import decode, text_before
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
_WORD = re.compile(r"[\u0e00-\u0e7f\u3040-\u9fff]{1,2}|[^\s,;|]+")
"""Thai, Japanese and Chinese have no spaces, so two characters count as a word."""

_HEADING = re.compile(r".*[:\uff1a]$|[^\W\d]+( [^\W\d]+){0,2}(: |\uff1a)|[A-Z]+( [A-Z]+)?$")
_SENTENCE_END = re.compile(r"[.!?][\"')]?$")


class BrokenJson(DataError):
    """A JSON file cannot be read, so it may or may not have captions."""


class BadCaptions(BrokenJson):
    """A JSON file has captions, according to its keys or its name, but is broken."""


def are_phrases(texts: Collection[str], fewest: int = 2) -> bool:
    """Whether most texts have so many words, and more words than numbers, unlike the boxes of YOLO or KITTI."""

    def is_phrase(text: str) -> bool:
        tokens = _WORD.findall(text)
        words = sum(any(map(str.isalpha, token)) and not any(map(str.isdigit, token)) for token in tokens)
        return words >= fewest and 2 * words > len(tokens)

    return 2 * sum(map(is_phrase, texts)) > len(texts)


def are_sentences(texts: Collection[str]) -> bool:
    """Whether most texts are whole sentences, unlike lists of labels."""
    return are_phrases(texts, 3) and 2 * sum(bool(_SENTENCE_END.search(text)) for text in texts) > len(texts)


def names_beside(image: str, suffix: str) -> tuple[str, str]:
    """Return what the file beside `7.jpg` may be called: `7.txt` or `7.jpg.txt`."""
    return os.path.splitext(image)[0] + suffix, image + suffix


def as_captions(texts: Mapping[Path, list[str]]) -> dict[Path, list[str]]:
    """Return each image's captions: the lines of its text file, or the whole of a report. Raises DataError."""
    if not are_reports(texts.values()):
        return dict(texts)
    whole = ((image, " ".join(lines)) for image, lines in texts.items() if lines)
    return {image: [parse_caption(text, f"the text file of {image}: ")] for image, text in whole}


def are_reports(texts: Iterable[Sequence[str]]) -> bool:
    """Whether most texts of several lines are reports. A few lists of captions look like one by chance."""
    votes = [_is_report(lines) for lines in texts if len(lines) > 1]
    return 2 * sum(votes) > len(votes)


def _is_report(lines: Sequence[str]) -> bool:
    """Whether several lines are one text: they have a heading, or sentences go on from a full line to the next."""
    if any(map(_HEADING.match, lines[:-1])):
        return True
    breaks = [(line, after.split()[0]) for line, after in pairwise(lines) if not _SENTENCE_END.search(line)]
    full = 0.9 * max(map(len, lines))
    are_full = all(len(line + word) >= full for line, word in breaks)
    return are_full and any(word.islower() for _, word in breaks) and bool(_SENTENCE_END.search(lines[-1]))


def lines_beside(image: Path, suffix: str) -> list[str]:
    """Return the lines of the file beside an image; none if it is missing or empty. Raises DataError."""
    if not (file := next(filter(os.path.lexists, names_beside(str(image), suffix)), None)):
        return []
    with os_errors(DataError, f"cannot read {file}"):
        data = read_whole(Path(file), LONGEST)
    try:
        text = decode(data).text
    except UnicodeDecodeError as e:
        text = text_before(e) + "\0"  # refused below, with its line
    captions = []
    for number, line in enumerate(text.splitlines(), start=1):
        if "\0" in line:
            raise DataError(f"{file}: line {number}: not UTF-8 text", hint="save it as UTF-8")
        captions.append(parse_caption(line, f"{file}: line {number}: "))
    return list(filter(None, captions))


@remembered
def caption_table(file: Path) -> Table | None:
    """Return a row for each image of a JSON file with captions; None for other files. Raises DataError.

    The columns are IMAGE and the other keys of the entries. An image with an empty list of captions has an empty row.
    """
    if file.suffix.lower() not in json_tables.SUFFIXES:
        return None
    with os_errors(DataError, f"cannot read {file}"):
        data = read_whole(file, 2 * LARGEST)
    is_meant = bool(_CAPTION_KEY.search(decode(data, errors="replace").text))
    if b'"bbox"' in data and not is_meant:  # COCO's instances are large
        return None
    try:
        value = json_tables.parse(data)
    except (ValueError, RecursionError) as e:
        error = BadCaptions if is_meant or "caption" in file.name.lower() else BrokenJson
        raise error(f"{file}: not valid JSON: {e}", hint="correct this file, or move it away") from None
    try:
        entries = _entries(value)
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
    header = list(dict.fromkeys(name for row in rows for name in row))[: json_tables.MOST_COLUMNS]
    return Table(file, json_tables.write_records(header, rows))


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
