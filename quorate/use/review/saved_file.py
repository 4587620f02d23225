"""Finds the file that the page has saved, and takes its answers into the table.

It has the columns `path` and `label`: a row for each label of a checked image, and an empty label if it has none.
Its paths start at the folder of the table, wherever the browser has put it.
"""

import glob
import hashlib
import os
import re
from collections import Counter
from contextlib import suppress
from dataclasses import dataclass
from itertools import zip_longest
from pathlib import Path

from quorate.data.reading.review_tables import CHECKED, ReviewTable, read_review
from quorate.infra.disk.file_status import exists, is_file
from quorate.infra.terminal.formatting import path_text
from quorate.schemas.errors import ConfigError, DataError
from quorate.use.labelled.source import Labelled
from quorate.use.review.corrections import encoded


@dataclass(frozen=True)
class Merged:
    """The new content of the table, and the numbers of images by their answers."""

    table: bytes
    kept: int
    changed: int
    left_out: int


def stem_for(table: Path) -> str:
    """How the name of a saved file begins. It differs between projects, which share the folder of downloads."""
    name = re.sub(r"[^a-zA-Z0-9_-]+", "-", table.stem).strip("-")[:60] or "review"
    return f"{name}-checked-{hashlib.sha256(os.fsencode(table.resolve())).hexdigest()[:8]}"


def newest(table: Path) -> Path:
    """The file that was saved last, after the page was written. Browsers number a name that is taken.

    Looks in the downloads, beside the table and in the current folder. Raises ConfigError.
    """
    page, stem, downloads = table.with_suffix(".html"), stem_for(table), _downloads()
    written = page.stat().st_mtime if exists(page) else 0
    found = [file for folder in (downloads, table.parent, Path()) for file in folder.glob(f"{glob.escape(stem)}*.csv")]
    if recent := [file for file in found if is_file(file) and file.stat().st_mtime >= written]:
        return max(recent, key=lambda file: file.stat().st_mtime)
    what = f"{found[0]} is older than the page" if found else f"there is no {stem}.csv here or in {downloads}"
    raise ConfigError(what, hint=f"press Save on {page}, or name the file with --saved")


def merged(table: ReviewTable, saved: Path, labelled: Labelled, *, is_named: bool) -> Merged:
    """The table with the saved answers, and otherwise as it is. Raises DataError.

    is_named: whether the user has named the saved file. Otherwise it cannot change a checked row.
    """
    answers, counts = _answers(saved, table, labelled), Counter[str]()
    added = [] if CHECKED in table.header else [CHECKED]
    header = [*table.header, *added]
    lines = [header]
    for row in table.rows:
        changes = {}
        if (labels := answers.get(row.key)) is not None:
            is_kept = labels == set(row.labels)
            if row.is_checked and not (is_kept or is_named):
                hint = f"take back that answer on the page and save again; to overrule the table, add --saved {saved}"
                raise DataError(f"{row.at}{path_text(row.path)} has another label in {saved.name}", hint=hint)
            is_left_out = not labels and "label" in header
            counts["left out" if is_left_out else "kept" if is_kept else "changed"] += 1
            cell = table.separator.join(sorted(labels))
            changes = {"label": cell, "labels": cell, "suggestion": "", CHECKED: "yes"}
        lines.append([changes.get(name, old) for name, old in zip_longest(header, row.cells, fillvalue="")])
    return Merged(encoded(lines), counts["kept"], counts["changed"], counts["left out"])


def _answers(saved: Path, table: ReviewTable, labelled: Labelled) -> dict[str, set[str]]:
    """The labels of each checked file. Raises DataError."""
    given = read_review(saved, table.separator, table.file.parent)
    if given.header != ["path", "label"] or not given.rows:
        raise DataError(f"{saved} has no answers from the page of a review", hint="name the file that Save writes")
    listed, answers = {row.key for row in table.rows}, dict[str, set[str]]()
    classes = set(labelled.images.classes).union(*(row.labels for row in table.rows))
    for row in given.rows:
        if row.key not in listed:
            hint = "is the file from another review?"
            raise DataError(f"{row.at}{table.file} has no row for {row.cells[0]}", hint=hint)
        labels = answers.setdefault(row.key, set())
        labels.update(row.labels)
        if not labels <= classes:
            raise DataError(f"{row.at}{row.cells[1]!r} is not a class of the images", hint="save on the page again")
        if len(labels) > 1 and labelled.images.objective == "single_label":
            raise DataError(f"{row.at}{row.cells[0]} has a second label", hint="save on the page again")
    if not saved.read_bytes().endswith(b"\n"):  # a row that is cut after its comma would leave the image out
        raise DataError(f"{saved} ends within a row", hint="save on the page again")
    return answers


def _downloads() -> Path:
    """Where browsers save. Linux names that folder in the user's language."""
    with suppress(OSError, ValueError):
        text = (Path.home() / ".config/user-dirs.dirs").read_text(encoding="utf-8")
        if match := re.search(r'^XDG_DOWNLOAD_DIR="(.+)"', text, re.MULTILINE):
            return Path(match[1].replace("$HOME", str(Path.home())))
    return Path.home() / "Downloads"
