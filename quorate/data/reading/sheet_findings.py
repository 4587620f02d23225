"""Warns of what a spreadsheet tells a person, but not the reader: merged cells, ditto marks and gaps."""

from collections.abc import Collection, Iterator, Sequence
from itertools import groupby, pairwise

from quorate.data.findings import Finding
from quorate.data.reading.tables import TableFile, TableRow, plain
from quorate.infra.formats.workbooks import SAVE_FORMULAS, UNSAVED

DITTO_MARKS = frozenset({*'"〃“”„″', "''", '-"-', "ditto", "do.", "dto.", "same as above"})


def sheet_findings(rows: Sequence[TableRow], titles: Collection[str], filled: Collection[str]) -> Iterator[Finding]:
    """Warnings on the rows of some tables. titles: the columns that are read. filled: those that need every cell."""
    for file, group in groupby(rows, key=lambda row: row.table):
        own = list(group)
        yield from _of_formatting(file, own, titles)
        for title in (title for title in dict.fromkeys(titles) if title and plain(title) in file.columns):
            yield from _of_column(own, title, needs_every_cell=title in filled)


def lost_merges(rows: Sequence[TableRow], title: str) -> Finding | None:
    """A warning if a column seems to have lost its merged cells, as in CSV: its values begin blocks of empty cells."""
    name = plain(title)
    cells = [row.cell(name) for row in rows]
    gaps = [rows[i] for i, (above, cell) in enumerate(pairwise(cells), start=1) if above and not cell]
    if cells.count("") < 2 or not cells[0] or 2 * len(gaps) < len(cells) - cells.count(""):
        return None
    if not _has_blocks(rows, cells):
        return None
    text = f"{gaps[0].at}{title!r} is empty below a value, and in {cells.count('') - 1:,} more of the rows"
    cure = "if these were merged cells, use a workbook that still has them; else fill in what is known"
    return Finding("lost merges", text, cure)


def _has_blocks(rows: Sequence[TableRow], cells: Sequence[str]) -> bool:
    """Whether the gaps are no chance: no value repeats, the steps are even, or another column changes with each."""
    starts = [i for i, cell in enumerate(cells) if cell]
    steps = {end - start for start, end in pairwise([*starts, len(cells)])}
    if len({cells[i] for i in starts}) == len(starts) > 1 or len(steps) == 1:
        return True

    def changes_with_it(name: str) -> bool:
        pairs = zip(pairwise(row.cell(name) for row in rows), cells[1:], strict=True)
        return all(own and (own != above) == bool(cell) for (above, own), cell in pairs)

    def names_blocks(name: str) -> bool:
        own = [row.cell(name) for row in rows]
        return list(map(bool, own)) == list(map(bool, cells)) and len(set(own)) == len(starts) + 1 > 2

    return any(changes_with_it(name) or names_blocks(name) for name in map(plain, rows[0].table.header))


def _of_formatting(file: TableFile, rows: Sequence[TableRow], titles: Collection[str]) -> Iterator[Finding]:
    if not (formatting := file.text.formatting):
        return
    places = {file.columns[plain(title)]: title for title in titles if plain(title) in file.columns}
    across = {number for number, place in formatting.across if place in places}
    if found := [row for row in rows if row.number in across]:
        text = f"{found[0].at}a cell is merged across columns, but is read only in the first{_others(found)}"
        yield Finding("merged across", text, "split it, and give each column its own value")
    if found := [row for row in rows if UNSAVED in row.cells]:  # in any column, because `init` would overlook it
        yield Finding("unsaved formulas", f"{found[0].at}a formula has no saved value{_others(found)}", SAVE_FORMULAS)
    for place in places.keys() & set(formatting.hidden_columns):
        text = f"{file.text.file}: the column {places[place]!r} is hidden, but is read"
        yield Finding("hidden column", text, "show it, or name another column")


def _of_column(rows: Sequence[TableRow], title: str, *, needs_every_cell: bool) -> Iterator[Finding]:
    name = plain(title)
    cells = [row.cell(name) for row in rows]
    distinct = set(cells)
    if not DITTO_MARKS.isdisjoint(distinct):
        found = [row for row, cell in zip(rows, cells, strict=True) if cell in DITTO_MARKS]
        text = f"{found[0].at}{title!r} has {found[0].cell(name)}, which is not read as the value above{_others(found)}"
        yield Finding("ditto marks", text, "if it is a ditto mark, write the value itself")
    if needs_every_cell and "" in distinct and (finding := lost_merges(rows, title)):
        yield finding


def _others(rows: Sequence[TableRow]) -> str:
    return f"; {len(rows):,} rows are like this" if len(rows) > 1 else ""
