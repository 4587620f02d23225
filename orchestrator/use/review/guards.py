"""Refuses a step of a review that would undo what a person has done in the table or in the reviewed data."""

import hashlib
import re
import secrets
from contextlib import suppress
from pathlib import Path

from quorate.infra.file_status import exists, resolve
from quorate.infra.formats.safe_csv import without_marks
from quorate.orchestrator.discovery.labelled import Labelled
from quorate.orchestrator.formatting import counted, path_text
from quorate.orchestrator.use.review.checked import _header, file_key, read_rows
from quorate.orchestrator.use.review.corrections import CHECKED, _columns
from quorate.schemas.errors import ConfigError

_OTHER_NAME = "name other files with --to, or discard its corrections with --force"


def digest_of(labelled: Labelled) -> str:
    """Changes with the files, their labels, owners, groups and split."""
    files, columns = list(map(file_key, labelled.images.paths)), dict(_columns(labelled))
    if groups := columns.get("group"):  # a second reading may spell their names differently
        last = dict(sorted(zip(groups, files, strict=True)))
        columns["group"] = [last[group] if group else "" for group in groups]
    rows = sorted(zip(files, map(sorted, labelled.labels), *columns.values(), strict=True))
    return hashlib.sha256(ascii(rows).encode()).hexdigest()


def token_for(table: Path, *, is_fresh: bool) -> str:
    """Under which a browser keeps the answers. A later page takes over that of the earlier one, unless it is fresh."""
    return ("" if is_fresh else _on_page(table, "token")) or secrets.token_hex(16)


def check_unchanged(labelled: Labelled, source: Path, table: Path, saved: Path) -> None:
    """Raises ConfigError if the table would take the place of data that differ from the reviewed ones."""
    if resolve(Path(str(labelled.data.params.get("file", "")))) == resolve(table):
        return
    page, reviewed = table.with_suffix(".html"), _on_page(table, "source")
    if reviewed != digest_of(labelled):
        what = f"the data of {source} differ from those of {page}" if reviewed else f"{page} is missing or damaged"
        force = "" if CHECKED in _header(table) else f" with --force, which replaces {table}"
        raise ConfigError(what, hint=f"review again{force}; then take your answers with --apply --saved {saved}")


def check_nothing_lost(labelled: Labelled, table: Path) -> None:
    """Raises ConfigError if a table of these images would lack rows, owners, groups or the split of the present one."""
    if not exists(table):
        return
    header, rows = read_rows(table, table.parent)
    places = {file_key(path): place for place, path in enumerate(labelled.images.paths)}
    rows = [row for row in rows if row.cells[1] or header[1] == "labels"]  # the others are left out, and stay
    kept = [(row, places[key]) for row in rows if (key := file_key(row.path)) in places]
    lost = [row.path for row in rows if file_key(row.path) not in places and (not kept or exists(row.path))]
    if lost:
        what = f"{counted(len(lost), 'image')} that this review lacks or cannot read, such as {path_text(lost[0])}"
        raise ConfigError(f"{table} lists {what}", hint=f"delete their rows, {_OTHER_NAME}")
    columns = _columns(labelled)
    for name in ("domain", "client", "group", "split"):
        old = [without_marks(row.cells[header.index(name)]) if name in header else "" for row, _ in kept]
        new = [columns[name][place] if name in columns else "" for _, place in kept]
        is_same = len({*zip(old, new, strict=True)}) == len({*old}) == len({*new}) if name == "group" else old == new
        if not is_same and not (name == "group" and not any(old)):
            hint = f"add the options that the images were first read with, such as --role, {_OTHER_NAME}"
            raise ConfigError(f"this review would change the column {name!r} of {table}", hint=hint)


def _on_page(table: Path, key: str) -> str:
    with suppress(OSError):
        if match := re.search(rf'"{key}": ?"([0-9a-f]+)"'.encode(), table.with_suffix(".html").read_bytes()):
            return match[1].decode()
    return ""
