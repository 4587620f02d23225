"""The image labels of Open Images. Each row is a label that somebody checked, and `Confidence` 0 says it is absent."""

import re
from collections import Counter
from pathlib import Path

from quorate.data.reading.document import Document, Export, Record
from quorate.infra.formats.tables import open_table
from quorate.schemas.errors import DataError

OWN_KEYS = {"ImageID", "LabelName", "Confidence"}
ID = re.compile(r"[0-9a-f]{16}")
IS_PRESENT = {"1": True, "1.0": True, "0": False, "0.0": False}


def read(document: Document) -> Export | None:
    """Return the labels that are present, by the names of `class-descriptions.csv` if that lies beside the file."""
    if not document.first.keys() >= OWN_KEYS:
        return None
    names = _names(document.file.parent)
    disputed = _disputed(document.records)
    rows = enumerate(({} if str(row.get("ImageID")) in disputed else row for row in document.records), start=2)
    records = [row and _record(row, names, f"{document.file}: row {number}") for number, row in rows]
    are_ids = all(ID.fullmatch(str(row.get("ImageID"))) for row in records if row)
    return Export("Open Images", records, "ImageID", "LabelName", has_several_labels=True, has_unique_names=are_ids)


def _disputed(rows: list[Record]) -> set[str]:
    """The images with a label that was verified as both present and absent."""
    answers = {
        (str(row.get("ImageID")), str(row.get("LabelName")), IS_PRESENT.get(str(row.get("Confidence")))) for row in rows
    }
    return {image for image, label, is_present in answers if is_present and (image, label, False) in answers}


def _record(row: Record, names: dict[str, str], at: str) -> Record:
    confidence = str(row.get("Confidence"))
    if confidence not in IS_PRESENT:
        message = f"{at}: the Confidence {confidence!r} is a model's guess"
        raise DataError(message, hint="take the labels that people have verified, which have 0 or 1")
    code = str(row.get("LabelName", ""))
    others = {title: cell for title, cell in row.items() if title != "Confidence"}
    return others | {"LabelName": names.get(code, code) if IS_PRESENT[confidence] else ""}


def _names(folder: Path) -> dict[str, str]:
    """The name of each code such as `/m/01yrx`. A name that several codes have keeps the code."""
    files = sorted(folder.glob("*class-descriptions*.csv"))
    rows = (cells for file in files for _, cells in open_table(file, len).rows())
    names = {cells[0]: cells[1].replace(",", "") for cells in rows if cells[1:]}
    counts = Counter(map(str.lower, names.values()))
    return {code: name if counts[name.lower()] == 1 else f"{name} {code}" for code, name in names.items()}
