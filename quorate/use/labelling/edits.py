"""Tells what a person has changed in a table from what the table merely did not know yet.

Each row names the event of the log that it showed. A cell that differs from its state at that time is an edit. A table
without such names may be of any time, so only a value that its row has never had is an edit.
"""

from collections.abc import Callable, Hashable, Iterable, Iterator, Mapping

from quorate.data.findings import examples
from quorate.data.multimaps import lists_by_key
from quorate.data.reading.label_log import FEW_ROWS, FEW_SHARE, MIXED_UP, UNDO_THE_SORT, LoggedPlaces
from quorate.data.reading.table_paths import TablePaths
from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.errors import DataError
from quorate.use.labelling.events import Entry, Event, Picture, Row
from quorate.use.labelling.labels import Labels
from quorate.use.labelling.table import LabelTable, Line


class Edits:
    """Compares a table with the log. It changes neither, and needs `Labels.updating`. Raises DataError.

    places: of the rows in the table, by their keys. rows: the changes to log. missing: rows that the table once had.
    last: the key of the row with which the table is known to have ended. is_partial: the missing rows are put back.
    torn: the place of a row that ends in the middle, and does not count.
    """

    def __init__(self, labels: Labels, table: LabelTable, last: int | None = None) -> None:
        self._labels = labels
        self._history = labels.history
        self._name = table.file.name
        self._is_users = not self._history.has_answers
        numbers = self._history.numbers
        revisions = {line.revision for line in table.lines.values()} & numbers.keys()
        self.revision = max(revisions, key=numbers.__getitem__, default="")
        self._then = self._rows_then()
        self.torn = self._torn(table)
        self._lines = {place: line for place, line in table.lines.items() if place != self.torn}
        self._check_rows_are_whole(table)
        self.places: dict[int, int] = {}
        self._match(trusts_paths=self._is_users or (bool(self.revision) and table.has_hashes))
        self.rows: dict[int, Row] = {}
        self._overruled: list[str] = []
        for key, place in self.places.items():
            self._merge(key, self._lines[place])
        self.missing = [key for key in self._then if key not in self.places]
        self.is_partial = not self._is_users and (self.torn is not None or self._lacks_many() or self._lacks_end(last))
        self._deleted = [] if self.is_partial else self._delete()
        self._restored = self._behind()
        self._add_new()

    def event(self) -> Event | None:
        """Return the event that takes the edits over; None if there are none."""
        return Event(kind="edit", refers_to=self.revision, rows=self.rows) if self.rows else None

    def notices(self) -> Iterator[str]:
        """Yield what the user may not expect."""
        if self._restored:
            text = f"{self._name} was behind its log, which has restored {counted(len(self._restored), 'row')}"
            cure = "to be asked again, empty the label and the selection" if self.is_partial else "load it again"
            yield f"{text}: {listed(self._restored, 3)} ({cure})"
        if self._overruled:
            yield f"edits in {self._name} replace newer answers: {listed(self._overruled)}"
        if self._deleted and not self._is_users:
            yield f"rows were deleted from {self._name}, so their images are open again: {examples(self._deleted)}"

    def _rows_then(self) -> dict[int, Row]:
        """The rows that the table had when it was written."""
        rows: Iterable[tuple[int, Row | None]] = self._history.rows.items()
        if self.revision not in ("", self._history.revision):
            rows = (
                (key, self._history.row_at(key, self._history.numbers[self.revision])) for key in self._history.rows
            )
        return {key: row for key, row in rows if row and any(row.entry)}

    def _torn(self, table: LabelTable) -> int | None:
        """A short last row is torn, unless a person may have typed it for another image."""
        if self._is_users or table.unfinished is None:
            return None
        path = table.lines[table.unfinished].row.picture.path
        is_new = self._labels.cells.image(path) is not None and all(path != own for own, _ in self._history.keys)
        return None if is_new else table.unfinished

    def _check_rows_are_whole(self, table: LabelTable) -> None:
        logged = LoggedPlaces(self._history.keys)
        paths = TablePaths(table.file.parent)
        for place, line in () if self._is_users else self._lines.items():
            if logged.is_mixed_up(*line.row.picture.place, paths):
                raise DataError(
                    f"{table.file}: row {place + 1}: {line.row.picture.path} {MIXED_UP}", hint=UNDO_THE_SORT
                )

    def _match(self, *, trusts_paths: bool) -> None:
        """Find the row of each line. trusts_paths: a line without a hash means the file that is there now."""
        then = [(key, row.picture) for key, row in self._then.items()]
        ever = [(key, Picture(*place)) for place, key in reversed(self._history.keys.items())]
        if not trusts_paths:
            self._pair([*then, *ever], lambda own: own.path, lambda row: any(row.entry) and not row.picture.sha256)
        for place, line in self._unmatched().items():
            if any(line.row.entry) and not line.row.picture.sha256:
                self._lines[place] = line._replace(row=line.row._replace(picture=self._labels.hashed(line.row.picture)))
        self._pair([*then, *ever], lambda own: own.place, lambda row: any(row.entry) or bool(row.picture.sha256))
        self._pair(then, lambda own: own.sha256, lambda row: bool(row.picture.sha256))
        self._pair(then, lambda own: own.path, lambda row: not row.picture.sha256)

    def _pair(
        self, rows: Iterable[tuple[int, Picture]], feature: Callable[[Picture], Hashable], wanted: Callable[[Row], bool]
    ) -> None:
        keys = lists_by_key((feature(picture), key) for key, picture in rows if key not in self.places)
        for place, line in self._unmatched().items() if keys else ():
            if wanted(line.row):
                free = (key for key in keys.get(feature(line.row.picture), ()) if key not in self.places)
                if (key := next(free, None)) is not None:
                    self.places[key] = place

    def _unmatched(self) -> dict[int, Line]:
        matched = set(self.places.values())
        return {place: line for place, line in self._lines.items() if place not in matched}

    def _merge(self, key: int, line: Line) -> None:
        now = self._history.rows[key]
        if line.row == now and line.revision == self._history.revision:
            return
        said = self._said(line)
        known = self._known(key, line)
        is_new_place = line.row.picture.sha256 and line.row.picture.place not in self._history.keys
        row = Row(line.row.picture if is_new_place else now.picture, _merged(now.entry, said, known), line.row.others)
        if row != now or said not in known:
            self.rows[key] = row
        if self.revision and now.entry not in known and any(now.entry) and row.entry.label != now.entry.label:
            self._overruled.append(f"{now.picture.path} (was {now.entry.label or 'skipped'})")

    def _number(self, line: Line) -> int | None:
        """The event that a line showed. One that was typed belongs to its table."""
        return self._history.numbers.get(line.revision, self._history.numbers.get(self.revision))

    def _said(self, line: Line) -> Entry:
        label, selection = line.row.entry
        number = self._number(line)
        return Entry(self._history.renamed(label, -1 if number is None else number), selection)

    def _known(self, key: int, line: Line) -> list[Entry]:
        """The entries that are no edit. An edit counts once, however often its spreadsheet is saved."""
        if self._is_users:
            return [self._history.rows[key].entry]
        if (number := self._number(line)) is None:
            states = [Entry(), *(row.entry for row in self._history.states(key))]
            return [*states, *(Entry(entry.label) for entry in states)]
        return [self._history.entry_at(key, number), *self._history.edits(key, self.revision)]

    def _lacks_many(self) -> bool:
        """The rows of images that are gone may all be deleted."""
        if not self.revision:
            return bool(self.missing)
        return sum(key in self._labels.images for key in self.missing) > max(FEW_ROWS, FEW_SHARE * len(self._then))

    def _lacks_end(self, last: int | None) -> bool:
        """A save may pause or break off at the end of a line. New rows are added below."""
        newest = max(self._then.keys() & self._labels.images.keys(), default=None)
        return any(key in self.missing and key in self._labels.images for key in (newest, last))

    def _delete(self) -> list[str]:
        """A deletion counts once too, and not against an answer that has come since."""
        rows = {key: row for key in self.missing if (row := self._history.rows[key]).entry == self._then[key].entry}
        if not self._is_users:
            rows = {key: row for key, row in rows.items() if Entry() not in self._history.edits(key, self.revision)}
        self.rows |= {key: row._replace(entry=Entry()) for key, row in rows.items()}
        present = (row for key, row in rows.items() if key in self._labels.images)
        return [f"{row.picture.path} ({row.entry.label or 'skipped'})" for row in present]

    def _behind(self) -> list[str]:
        rows: Mapping[int, Row] = self._history.rows | self.rows
        shown = {key: self._said(self._lines[place]).label for key, place in self.places.items()}
        return [row.picture.path for key, row in rows.items() if _is_behind(row.entry, shown.get(key))]

    def _add_new(self) -> None:
        new = ((place, line) for place, line in self._unmatched().items() if any(line.row.entry))
        for key, (place, line) in enumerate(new, self._history.next_key):
            self.places[key] = place
            self.rows[key] = line.row._replace(entry=self._said(line))


def _merged(now: Entry, said: Entry, known: list[Entry]) -> Entry:
    """Cell by cell, so that a typed label keeps the selection of an answer that the table lacked."""
    if said in known:
        return now
    if not (any(now) and any(said)):
        return said
    label = now.label if said.label in {entry.label for entry in known} else said.label
    return Entry(label, now.selection if said.selection in {entry.selection for entry in known} else said.selection)


def _is_behind(entry: Entry, label: str | None) -> bool:
    return any(entry) if label is None else label != entry.label
