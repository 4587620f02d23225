"""Refuses a table of `quorate label` if the log beside it shows that it is out of date, cut off or mixed up.

`quorate/use/labelling/events.py` describes the log. A table without a log that can be read counts as it is.
"""

import json
import os
import re
import zlib
from collections import defaultdict
from collections.abc import Collection, Mapping
from contextlib import suppress
from glob import escape
from pathlib import Path
from typing import Any

from quorate.data.findings import Finding, examples
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import NO_LABEL
from quorate.data.reading.rows import ImageRows
from quorate.data.reading.stored_hashes import HASH_COLUMN, REVISION_COLUMN, read_content
from quorate.data.reading.table_paths import TablePaths
from quorate.data.reading.tables import TableFile, TableRow, plain
from quorate.infra.disk.file_locks import has_owner
from quorate.infra.formats.safe_csv import without_marks
from quorate.schemas.advice import Command, advise
from quorate.schemas.collected_errors import raise_or_skip, skippable
from quorate.schemas.errors import DataError, QuorateError
from quorate.schemas.names import normalise_name

MIXED_UP = "has the sha256 of another row, as if only some columns were sorted"
UNDO_THE_SORT = "undo that, and sort whole rows; in a row that you have copied, empty sha256"

FEW_ROWS = 3
FEW_SHARE = 0.1
"""If more rows than both of these are missing, the table was filtered or cut off, and nobody has deleted them."""

_PUT_BACK = advise("start {} as before, which puts the answers back and keeps your edits", Command("label"))
_CHECKSUM = re.compile(rb',"crc32":"[0-9a-f]{8}"}$')


def with_checksum(event: bytes) -> bytes:
    """Return the line of the log for the JSON of an event. Its last key is the checksum of that JSON."""
    return event[:-1] + b',"crc32":"%08x"}' % zlib.crc32(event)


def checked(line: bytes) -> bytes:
    """Return the JSON of the event in a line of the log. Raises ValueError if it has a checksum that does not fit."""
    event = _CHECKSUM.sub(b"}", line)
    if line not in (event, with_checksum(event)):
        raise ValueError("wrong checksum")
    return event


class LoggedPlaces:
    """The pairs of a path and a hash that a log has had."""

    def __init__(self, places: Collection[tuple[str, str]]) -> None:
        self._places = places
        self._paths = {path for path, _ in places}
        self._of_hash = lists_by_key((sha256, path) for path, sha256 in places if sha256)

    def is_mixed_up(self, path: str, sha256: str, paths: TablePaths) -> bool:
        """Whether a row has the hash of another. Swapped files differ: their rows still have pairs of the log."""
        if (path, sha256) in self._places or sha256 not in self._of_hash:
            return False
        if path not in self._paths and not any(os.path.lexists(paths.find(own)) for own in self._of_hash[sha256]):
            return False  # the file was converted, and the user has corrected its path
        content = read_content(paths.find(path))
        return content.sha256 != sha256 if content else path in self._paths


class _Log:
    """numbers: of the events, by their ids. revision: the last that has changed a row. places: each row's key."""

    def __init__(self, data: bytes) -> None:
        self.numbers: dict[str, int] = {}
        self.revision = ""
        self.places: dict[tuple[str, str], str] = {}
        self._paths: dict[str, str] = {}
        self._answered: dict[str, str] = {}
        self._labels = defaultdict[str, list[str]](list)
        self._changes: dict[str, int] = {}
        for line in data.splitlines():
            with suppress(ValueError, TypeError, LookupError, AttributeError, RecursionError):  # a damaged line
                self._add(json.loads(checked(line)))

    def lacking(self, shown: Mapping[str, Collection[str]], revision: str) -> list[str]:
        """The paths of the rows that have changed since a revision, and have an older state. shown: labels by row."""
        since = self.numbers.get(revision, -1)
        found = []
        for key, number in self._changes.items():
            *older, label = self._labels[key]
            own = set(shown.get(key, [""]))
            if number > since and label not in own and own <= {"", *older}:
                found.append(self._paths[key])
        return found

    def answered(self, revision: str) -> dict[str, tuple[str, str]]:
        """The path and the hash of the rows that have an answer, and have not changed since a revision."""
        since = self.numbers.get(revision, -1)
        unchanged = (key for key in self._answered if self._changes.get(key, since) <= since)
        return {key: (self._paths[key], self._answered[key]) for key in unchanged}

    def _add(self, event: Mapping[str, Any]) -> None:
        self.numbers[event["id"]] = number = len(self.numbers)
        names = event.get("names", {})
        labels = {key: names[own[-1]] for key, own in self._labels.items() if own[-1] in names} if names else {}
        for key, ((path, sha256, _), (label, selection), _) in event.get("rows", {}).items():
            self.places[str(path), str(sha256)] = key
            self._paths[key] = str(path)
            labels[key] = str(label)
            if label or selection:
                self._answered[key] = str(sha256)
            else:
                self._answered.pop(key, None)
        self.revision = event["id"] if labels or names else self.revision
        for key, label in labels.items() if event["kind"] != "move" else ():
            self._labels[key].append(label)
            self._changes[key] = number


def check_logs(rows: ImageRows) -> None:
    """Raise DataError if the log of a table with labels knows better than that table.

    A few missing rows may have been deleted on purpose, and only add a warning to the findings of the rows.
    """
    fields = rows.recipe.roles.get("class", ())
    for name in rows.recipe.label_tables:
        table = rows.fields.table(name)
        titles = [own.title for own in rows.recipe.columns if own.table == name and own in fields]
        for file in table.files if titles and table.join.key else ():
            wrong: list[TableRow] = []
            with skippable():
                rows.findings += _check(file, plain(table.join.key[-1]), plain(titles[0]), wrong)
            rows.drop(table, wrong)


def check_unused(file: Path) -> None:
    """Raise DataError if a table that gives no labels has lost most of the answers in its log."""
    table = file.resolve()
    try:
        log = _Log(table.with_name(f".{table.name}.log").read_bytes())
        text = table.read_bytes().replace(b"\0", b"").decode(errors="replace")  # also UTF-16
    except OSError:
        return
    answered = log.answered(log.revision).values()
    paths = TablePaths(table.parent)
    absent = (path for path, sha256 in answered if path not in text and not (sha256 and sha256 in text))
    missing = [path for path in absent if os.path.lexists(paths.find(path))]
    if 2 * len(missing) > len(answered):
        raise DataError(f"{file} lacks rows that its log has: {examples(missing)}", hint=_PUT_BACK)


def _check(file: TableFile, path_column: str, label_column: str, wrong: list[TableRow]) -> list[Finding]:
    """wrong: gets the rows that are mixed up or cut off, if their errors are skipped."""
    table = file.text.file.resolve()
    try:
        log = _Log(table.with_name(f".{table.name}.log").read_bytes())
    except OSError:
        return []
    places = LoggedPlaces(log.places)
    paths = TablePaths(table.parent)
    by_path = {path: key for (path, _), key in log.places.items()}
    shown = defaultdict[str, list[str]](list)
    for row in file.rows():
        path = row.cell(path_column)
        sha256 = row.cell(HASH_COLUMN).lower()
        label = row.cell(label_column)
        if places.is_mixed_up(path, sha256, paths):
            again = advise("; or move the table away, and {} writes it again", Command("label"))
            raise_or_skip(DataError(f"{row.at}{path} {MIXED_UP}", hint=UNDO_THE_SORT + again))
            wrong.append(row)
        key = log.places.get((path, sha256), by_path.get(path, ""))
        if key and _is_cut_off(row):
            raise_or_skip(DataError(f"{row.at}the table breaks off within this row", hint=_PUT_BACK))
            wrong.append(row)
        shown[key].append("" if label in NO_LABEL else normalise_name(without_marks(label)))
    revisions = {row.cell(REVISION_COLUMN) for row in file.rows()} - {""}
    if revisions and revisions.isdisjoint(log.numbers):  # the table is newer than this log
        return []
    revision = max(revisions & log.numbers.keys(), key=log.numbers.__getitem__, default="")
    lacking = log.lacking(shown, revision)
    if lacking and not _is_being_written(table, log.revision):
        raise DataError(f"{file.text.file} lacks newer answers that its log has: {examples(lacking)}", hint=_PUT_BACK)
    return _check_length(file, log.answered(revision), shown.keys(), paths)


def _is_cut_off(row: TableRow) -> bool:
    """Whether a row lacks cells, and is the last line, which lacks its end."""
    file = row.table
    is_unended = len(row.cells) < len(file.header) and not file.text.data.endswith((b"\n", b"\r"))
    return is_unended and row.number == max(own.number for own in file.rows())


def _check_length(
    file: TableFile, answered: dict[str, tuple[str, str]], shown: Collection[str], paths: TablePaths
) -> list[Finding]:
    """answered: the rows that the table had when it was written, in their order. shown: the keys that it has now."""
    hashes = {row.cell(HASH_COLUMN).lower() for row in file.rows()}
    absent = (path for key, (path, sha256) in answered.items() if key not in shown and sha256 not in hashes)
    missing = [path for path in absent if os.path.lexists(paths.find(path))]
    if not missing:
        return []
    text = f"{file.text.file} lacks rows that its log has: {examples(missing)}"
    lacks_end = next(reversed(answered)) not in shown
    if len(missing) > FEW_ROWS and (lacks_end or len(missing) > FEW_SHARE * len(answered)):
        raise DataError(text, hint=_PUT_BACK)
    fix = advise("unless you have deleted them, start {} as before", Command("label"))
    return [Finding("shorter than its log", text, fix, paths=[str(paths.find(path)) for path in missing])]


def _is_being_written(table: Path, revision: str) -> bool:
    """Whether `quorate label` is at work on a table, or has written it since it was read."""
    for seat in table.parent.glob(f".{escape(table.name)}.seat-*"):
        with suppress(OSError, QuorateError), seat.open("rb") as file:
            if has_owner(file, seat):
                return True
    with suppress(OSError):
        return revision.encode() in table.read_bytes()
    return False
