"""Refuses a table of `quorate label` if the log beside it shows that it is out of date, or that its rows are mixed up.

`quorate/use/labelling/events.py` describes the log. A table without a log that can be read counts as it is.
"""

import json
import os
from collections import defaultdict
from collections.abc import Collection, Mapping
from contextlib import suppress
from glob import escape
from pathlib import Path
from typing import Any

from quorate.data.findings import examples
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.cells import NO_LABEL
from quorate.data.reading.rows import ImageRows
from quorate.data.reading.stored_hashes import HASH_COLUMN, REVISION_COLUMN, read_content
from quorate.data.reading.table_paths import TablePaths
from quorate.data.reading.tables import TableFile, plain
from quorate.infra.disk.file_locks import has_owner
from quorate.infra.formats.safe_csv import without_marks
from quorate.schemas.advice import Command, advise
from quorate.schemas.errors import DataError, QuorateError
from quorate.schemas.names import normalise_name

MIXED_UP = "has the sha256 of another row, as if only some columns were sorted"
UNDO_THE_SORT = "undo that, and sort whole rows; in a row that you have copied, empty sha256"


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
        self._labels = defaultdict[str, list[str]](list)
        self._changes: dict[str, int] = {}
        for line in data.splitlines():
            with suppress(ValueError, TypeError, LookupError, AttributeError, RecursionError):  # a damaged line
                self._add(json.loads(line))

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

    def _add(self, event: Mapping[str, Any]) -> None:
        self.numbers[event["id"]] = number = len(self.numbers)
        names = event.get("names", {})
        labels = {key: names[own[-1]] for key, own in self._labels.items() if own[-1] in names} if names else {}
        for key, ((path, sha256, _), (label, _), _) in event.get("rows", {}).items():
            self.places[str(path), str(sha256)] = key
            self._paths[key] = str(path)
            labels[key] = str(label)
        self.revision = event["id"] if labels or names else self.revision
        for key, label in labels.items() if event["kind"] != "move" else ():
            self._labels[key].append(label)
            self._changes[key] = number


def check_logs(rows: ImageRows) -> None:
    """Raise DataError if the log of a table with labels knows better than that table."""
    fields = rows.recipe.roles.get("class", ())
    for name in rows.recipe.label_tables:
        table = rows.fields.table(name)
        titles = [own.title for own in rows.recipe.columns if own.table == name and own in fields]
        for file in table.files if titles and table.join.key else ():
            _check(file, plain(table.join.key[-1]), plain(titles[0]))


def _check(file: TableFile, path_column: str, label_column: str) -> None:
    table = file.text.file.resolve()
    try:
        log = _Log(table.with_name(f".{table.name}.log").read_bytes())
    except OSError:
        return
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
            raise DataError(f"{row.at}{path} {MIXED_UP}", hint=UNDO_THE_SORT + again)
        key = log.places.get((path, sha256), by_path.get(path, ""))
        shown[key].append("" if label in NO_LABEL else normalise_name(without_marks(label)))
    revisions = {row.cell(REVISION_COLUMN) for row in file.rows()} - {""}
    if revisions and revisions.isdisjoint(log.numbers):  # the table is newer than this log
        return
    lacking = log.lacking(shown, max(revisions & log.numbers.keys(), key=log.numbers.__getitem__, default=""))
    if lacking and not _is_being_written(table, log.revision):
        hint = advise("start {} as before, which puts them back and keeps your edits", Command("label"))
        raise DataError(f"{file.text.file} lacks newer answers that its log has: {examples(lacking)}", hint=hint)


def _is_being_written(table: Path, revision: str) -> bool:
    """Whether `quorate label` is at work on a table, or has written it since it was read."""
    for seat in table.parent.glob(f".{escape(table.name)}.seat-*"):
        with suppress(OSError, QuorateError), seat.open("rb") as file:
            if has_owner(file, seat):
                return True
    with suppress(OSError):
        return revision.encode() in table.read_bytes()
    return False
