"""Refuses a step of a review that would undo what a person has done in a table."""

import re
import secrets
from contextlib import suppress
from pathlib import Path

from quorate.data.reading.corrections import Corrections
from quorate.data.reading.review_tables import (
    CHECKED,
    OWN_COLUMNS,
    file_keys,
    read_review,
    review_columns,
    separator_for,
)
from quorate.infra.disk.file_status import exists
from quorate.infra.terminal.formatting import counted, path_text
from quorate.schemas.errors import ConfigError
from quorate.use.labelled.source import Labelled
from quorate.use.review.checked import Progress, is_same_file
from quorate.use.review.corrections import _columns

_OTHER_NAME = "review the experiment that uses it, name other files with --to, or discard its corrections with --force"


def check_replaceable(table: Path) -> None:
    """Raises ConfigError for a table that another round could not write again without a loss."""
    if exists(table) and not {CHECKED} <= set(review_columns(table)) <= OWN_COLUMNS:
        hint = "take those of its page with --apply, name other files with --to, or replace it with --force"
        raise ConfigError(f"{table} exists already, and may hold corrections", hint=hint)


def token_for(table: Path, *, is_fresh: bool) -> str:
    """Under which a browser keeps the answers. A later page takes over that of the earlier one, unless it is fresh."""
    with suppress(OSError):
        if not is_fresh and (match := re.search(rb'"token": ?"([0-9a-f]+)"', table.with_suffix(".html").read_bytes())):
            return match[1].decode()
    return secrets.token_hex(16)


def check_applicable(progress: Progress, new: Corrections) -> None:
    """Raises ConfigError if a table is of other images, or lacks corrections of the one that it would replace."""
    data, table = progress.labelled.data, new.table.file
    if not new.places:
        raise ConfigError(f"{table} lists none of these images", hint="run the command that the page shows")
    if data.corrections and not is_same_file(table, data.corrections):
        old = Corrections(progress.source, data, Path(data.corrections))
        if lost := old.changed.keys() - new.changed.keys() - new.checked:
            hint = "review again with --force, and then name the file of your answers with --apply --saved"
            raise ConfigError(f"{table} lacks {counted(len(lost), 'correction')} of {data.corrections}", hint=hint)


def check_nothing_lost(labelled: Labelled, table: Path) -> None:
    """Raises ConfigError if a table that other data may depend on would lose rows, owners, groups or its split."""
    if not exists(table) or is_same_file(table, labelled.data.corrections):
        return
    present = read_review(table, separator_for(labelled.images.classes, labelled.data))
    header, places = present.header, {key: place for place, key in enumerate(file_keys(labelled.images.paths))}
    rows = [row for row in present.rows if row.labels or "labels" in header]  # the others are left out, and stay
    rows = [row for row in rows if row.cells[header.index("suspicion")] or not row.original]  # or were carried over
    kept = [(row, places[row.key]) for row in rows if row.key in places]
    lost = [row.path for row in rows if row.key not in places and (not kept or exists(row.path))]
    if lost:
        what = f"{counted(len(lost), 'image')} that this review lacks or cannot read, such as {path_text(lost[0])}"
        raise ConfigError(f"{table} lists {what}", hint=f"delete their rows, {_OTHER_NAME}")
    columns = _columns(labelled)
    for name in ("domain", "client", "group", "split"):
        old = [row.cells[header.index(name)] if name in header else "" for row, _ in kept]
        new = [columns[name][place] if name in columns else "" for _, place in kept]
        is_same = len({*zip(old, new, strict=True)}) == len({*old}) == len({*new}) if name == "group" else old == new
        if not is_same and not (name == "group" and not any(old)):
            hint = f"add the options that the images were first read with, such as --role, {_OTHER_NAME}"
            raise ConfigError(f"this review would change the column {name!r} of {table}", hint=hint)
