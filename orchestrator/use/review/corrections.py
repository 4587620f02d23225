"""The table to correct. It lists all images with their owners, groups and split, so it can replace their data set."""

import csv
import io
import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path

from quorate.orchestrator.discovery.labelled import Labelled
from quorate.schemas._suspect import Suspect
from quorate.schemas.errors import DataError
from quorate.workers.data.images import NO_DOMAIN
from quorate.workers.data.owners import _with_split_or_domains

NOT_TEXT = re.compile(r"[=+\-@]|0\d|\d{12}|\d+[-/:eE]\d")
"""The beginnings of cells that a spreadsheet would run as a formula, or change into another number or a date."""

AS_TEXT = "\u2060"
"""The invisible word joiner keeps such a cell text. Unlike an apostrophe, Quorate drops it when it reads a name."""

SEPARATORS = "|;,~^"
"""Between several labels: the first that no label contains."""


def table(labelled: Labelled, suspects: Sequence[Suspect], folder: Path) -> bytes:
    """The CSV file, with the most suspicious image first. Its paths start at this folder."""
    columns, separator, out = _columns(labelled), _separator(labelled), io.StringIO()
    writer = csv.writer(out)
    writer.writerow(["path", _label_column(labelled), "suggestion", "suspicion", *columns])
    for suspect in suspects:
        labels, suggested = separator.join(suspect.labels), separator.join(suspect.suggested)
        names = [_as_text(values[suspect.place]) for values in columns.values()]
        suggestion = "" if set(suspect.labels) == set(suspect.suggested) else _as_text(suggested) or "(no label)"
        writer.writerow([_path_text(suspect.path, folder), _as_text(labels), suggestion, suspect.points, *names])
    return out.getvalue().encode("utf-8-sig", errors="backslashreplace")  # without the mark, Excel assumes a code page


def data_params(labelled: Labelled, file: str) -> dict[str, object]:
    """The parameters with which the data set `csv` reads the table."""
    params: dict[str, object] = {"file": file}
    if labelled.images.groups:
        params["columns"] = {"group": "group"}
    if labelled.images.objective == "multi_label":
        params["separator"] = _separator(labelled)
    if labelled.images.is_val_added:
        params["complete_split"] = True
    return params


def _label_column(labelled: Labelled) -> str:
    return "labels" if labelled.images.objective == "multi_label" else "label"


def _separator(labelled: Labelled) -> str:
    used = set("".join(labelled.images.classes))
    return next((separator for separator in SEPARATORS if separator not in used), "\n")


def _columns(labelled: Labelled) -> Mapping[str, Sequence[str]]:
    """What else the data set says about each image. Validation images that Quorate has chosen are chosen again."""
    try:
        images = _with_split_or_domains(labelled.images, labelled.data.hold_out)
    except DataError:  # a run will ask what the folders mean
        images = labelled.images
    parts = ["train" if part == "val" and images.is_val_added else part for part in images.parts]
    domains = () if set(images.domains) == {NO_DOMAIN} else images.domains
    found = {"domain": domains, "client": images.clients, "group": images.groups, "split": parts}
    return {name: values for name, values in found.items() if values}


def _as_text(cell: str) -> str:
    return AS_TEXT + cell if NOT_TEXT.match(cell) else cell


def _path_text(path: Path, folder: Path) -> str:
    try:
        text = Path(os.path.relpath(path.parent.resolve(), folder.resolve()), path.name).as_posix()
    except ValueError:  # on another drive of Windows
        return path.as_posix()
    return text if text[0].isalpha() or text.startswith("../") else f"./{text}"
