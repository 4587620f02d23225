"""Writes CSV in which no cell is a formula when a spreadsheet opens it. All our tables are written with it."""

import csv
import io
import re
from collections.abc import Iterable

BYTE_ORDER_MARK = "\ufeff"
"""Without it at the start of a file, Excel does not read UTF-8."""

AS_TEXT = "\u2060"
"""The invisible word joiner keeps a cell text. Unlike an apostrophe, Quorate drops it when it reads a name or path."""

NOT_TEXT = re.compile(r"0\d|\d{12}|\d+[-/:eE]\d")
"""The beginnings of cells that a spreadsheet would change into another number or a date."""

_CELL_START = r"(?:^|(?<=[;\t\r\n]))"
"""A spreadsheet that expects semicolons or tabs also starts a cell after each of them."""

_BEFORE_FORMULA = re.compile(rf"""{_CELL_START}(?=[\s"]*[-+=@－＋＝＠])""")

Cell = str | int | float | bool | None


def csv_line(cells: Iterable[Cell], *, is_read_back: bool = False) -> str:
    """One row with its line end. Text that could be read as a formula gets an apostrophe before it.

    is_read_back: Quorate reads the table after a spreadsheet has saved it. Such text then gets AS_TEXT instead, and so
    does text that the spreadsheet would change.
    """
    line = io.StringIO()
    csv.writer(line).writerow(_text(cell, is_read_back=is_read_back) for cell in cells)
    return line.getvalue()


def without_marks(cell: str) -> str:
    """A cell without the AS_TEXT that `csv_line` has added."""
    return re.sub(_CELL_START + AS_TEXT, "", cell)


def _text(cell: Cell, *, is_read_back: bool) -> str:
    if isinstance(cell, str):
        return kept_as_text(cell) if is_read_back else _BEFORE_FORMULA.sub("'", cell)
    if isinstance(cell, float):
        return f"{cell:.6f}"
    return "" if cell is None else str(cell).lower()


def kept_as_text(cell: str) -> str:
    """The cell with AS_TEXT where a spreadsheet would take it for a formula, or change it."""
    marked = _BEFORE_FORMULA.sub(AS_TEXT, cell)
    return AS_TEXT + marked if NOT_TEXT.match(marked) else marked
