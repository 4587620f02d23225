"""The table to correct. It lists all images with their owners, groups and split, so it can replace their data set."""

import os
from collections.abc import Collection, Iterable, Mapping, Sequence
from pathlib import Path

from quorate.infra.file_status import resolve
from quorate.infra.formats.safe_csv import BYTE_ORDER_MARK, Cell, csv_line
from quorate.orchestrator.discovery.labelled import Labelled
from quorate.schemas._suspect import Suspect
from quorate.schemas.errors import DataError
from quorate.workers.data.images import NO_DOMAIN
from quorate.workers.data.owners import _with_split_or_domains

SEPARATORS = "|;,~^"
"""Between several labels: the first that no label contains."""

CHECKED = "checked"
"""The column that says `yes` where a person has looked. A table has it only after the first corrections."""

OWN_COLUMNS = {"path", "label", "labels", "suggestion", "suspicion", "domain", "client", "group", "split", CHECKED}


def table(
    labelled: Labelled,
    suspects: Sequence[Suspect],
    folder: Path,
    checked: Collection[int] = (),
    left_out: Sequence[Path] = (),
) -> bytes:
    """The CSV file, with the most suspicious image first. Its paths start at this folder.

    checked: the places of the images that a person has checked. left_out: files that a person has given no label.
    """
    columns, separator = dict(_columns(labelled)), separator_of(labelled)
    if checked or left_out:
        columns[CHECKED] = ["yes" * (place in checked) for place in range(len(labelled.images))]
    rows: list[list[Cell]] = [["path", _label_column(labelled), "suggestion", "suspicion", *columns]]
    for suspect in suspects:
        suggestion = "" if suspect.place in checked else _suggestion(suspect, separator)
        names = [values[suspect.place] for values in columns.values()]
        rows.append(
            [path_cell(suspect.path, folder), separator.join(suspect.labels), suggestion, suspect.points, *names]
        )
    rows += [[path_cell(path, folder), *[""] * (len(rows[0]) - 2), "yes"] for path in left_out]
    return encoded(rows)


def encoded(rows: Iterable[Iterable[Cell]]) -> bytes:
    """A CSV file that is safe in a spreadsheet."""
    text = BYTE_ORDER_MARK + "".join(csv_line(cells, is_read_back=True) for cells in rows)
    return text.encode(errors="backslashreplace")


def data_params(labelled: Labelled, file: str) -> dict[str, object]:
    """The parameters with which the data set `csv` reads the table."""
    params: dict[str, object] = {"file": file}
    if labelled.images.groups:
        params["columns"] = {"group": "group"}
    if labelled.images.objective == "multi_label":
        params["separator"] = separator_of(labelled)
    if labelled.images.is_val_added:
        params["complete_split"] = True
    if "on_unreadable" in labelled.data.params:
        params["on_unreadable"] = labelled.data.params["on_unreadable"]
    return params


def _label_column(labelled: Labelled) -> str:
    return "labels" if labelled.images.objective == "multi_label" else "label"


def separator_of(labelled: Labelled) -> str:
    """What stands between several labels. A table that is written again keeps its separator."""
    used = set("".join(labelled.images.classes))
    preferred = sorted(SEPARATORS, key=lambda separator: separator != labelled.data.params.get("separator"))
    return next((separator for separator in preferred if separator not in used), "\n")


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


def _suggestion(suspect: Suspect, separator: str) -> str:
    if set(suspect.labels) == set(suspect.suggested):
        return ""
    return separator.join(suspect.suggested) or "(no label)"


def path_cell(path: Path, folder: Path) -> str:
    """The path of an image as a table in this folder has it."""
    try:
        text = Path(_way(folder, path.parent), path.name).as_posix()
    except ValueError:  # on another drive of Windows
        return path.as_posix()
    return text if text[0].isalpha() or text.startswith("../") else f"./{text}"


def _way(start: Path, folder: Path) -> str:
    """The relative path of a folder. It keeps links, unless `..` after a link would lead elsewhere."""
    way = os.path.relpath(folder, start)
    return way if resolve(start / way) == resolve(folder) else os.path.relpath(resolve(folder), resolve(start))
