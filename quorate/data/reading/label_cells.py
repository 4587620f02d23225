"""What the cells of label columns say. An empty one is unknown among zeros, and absent among ticks."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from functools import cached_property
from itertools import chain

from quorate.data.reading.cells import EMPTY, UNCERTAIN, marks_in, parse_flag
from quorate.data.reading.join import JoinedTable
from quorate.data.reading.tables import TableFile, TableRow, check_column, plain
from quorate.data.reading.unknown_labels import State
from quorate.schemas.errors import DataError

States = tuple[State, ...]
"""What a row says in each label column."""

Cells = tuple[str, ...]


def read_states(
    table: JoinedTable, titles: Sequence[str], owners: Mapping[str, str], marks: Mapping[str, bool] | None
) -> Iterator[tuple[str, TableRow, States | DataError]]:
    """Each row of each image, with its states or with what is wrong with it. Raises DataError for a wrong title.

    titles: empty for the columns of other tables. owners: by image.
    marks: the cells that say yes or no; None for those that each file uses.
    """
    for title in filter(None, titles):
        check_column(table.files, title)
    files = {file: _LabelFile(file, titles, marks) for file in table.files}
    parts = defaultdict[tuple[TableFile, str], list[tuple[str, TableRow]]](list)
    for path, rows in table.rows.items():
        for row in rows:
            parts[row.table, owners[path]].append((path, row))
    for (file, _), part in parts.items():
        states = files[file].states_of([row for _, row in part], files.values())
        yield from ((path, row, own) for (path, row), own in zip(part, states, strict=True))


class _LabelFile:
    """The label columns of one file."""

    def __init__(self, file: TableFile, titles: Sequence[str], marks: Mapping[str, bool] | None) -> None:
        self._file, self._titles = file, titles
        self._places = [file.columns.get(plain(title)) if title else None for title in titles]
        self._marks = marks or marks_in(chain(*self._distinct_rows))

    def states_of(self, rows: Sequence[TableRow], files: Collection["_LabelFile"]) -> Iterator[States | DataError]:
        """The states in the rows of one owner. files: all that are read together."""
        cells = list(map(self._cells, rows))
        distinct = set(cells)
        has_gaps = any(cell.lower() in EMPTY for own in distinct for cell in own)
        ticked = self._ticked(distinct, files) if has_gaps else ()
        states = {own: self._states(own, ticked) for own in distinct}
        for row, own in zip(rows, cells, strict=True):
            yield row.wrong_width() if self._is_cut_off(row) else states[own]

    def _ticked(self, rows: Collection[Cells], files: Collection["_LabelFile"]) -> Collection[int]:
        """The columns in which an empty cell means absent, in the rows of one owner.

        That holds for all if this owner only ticks, and else for those that it ticks and that have no zeros.
        """
        ones = self._having(rows, is_set=True)
        writes_zeros = self._having(rows, is_set=False) if ones else any(file._zeros for file in files)
        return ones - self._zeros if writes_zeros else range(len(self._titles))

    def _states(self, cells: Cells, ticked: Collection[int]) -> States | DataError:
        try:
            return tuple(self._state(column, cell, ticked) for column, cell in enumerate(cells))
        except DataError as e:
            return e.with_traceback(None)

    def _state(self, column: int, cell: str, ticked: Collection[int]) -> State:
        if self._places[column] is None:
            return "no_column"
        if cell.lower() in EMPTY and not (cell and cell.lower() in self._marks):
            return "unticked" if column in ticked and cell != "?" else "empty"
        if cell in UNCERTAIN:
            return "uncertain"
        return "present" if parse_flag(cell, self._titles[column], "", self._marks) else "absent"

    def _cells(self, row: TableRow) -> Cells:
        width = len(row.cells)
        return tuple([row.cells[place] if place is not None and place < width else "" for place in self._places])

    def _having(self, rows: Collection[Cells], *, is_set: bool) -> set[int]:
        """The columns that have a 1, or a 0."""
        columns = enumerate(map(set, zip(*rows, strict=True)))
        return {i for i, cells in columns if any(cell and self._marks.get(cell.lower()) is is_set for cell in cells)}

    @cached_property
    def _zeros(self) -> set[int]:
        """The columns with a 0 in any row, also in those about other images."""
        return self._having(self._distinct_rows, is_set=False)

    @cached_property
    def _distinct_rows(self) -> set[Cells]:
        return set(map(self._cells, self._file.rows()))

    def _is_cut_off(self, row: TableRow) -> bool:
        """Whether the file ends within this row. Other short rows only leave out their empty cells."""
        return len(row.cells) < len(self._file.header) and not self._file.text.ended and row.number == self._last_row

    @cached_property
    def _last_row(self) -> int:
        return max(row.number for row in self._file.rows())
