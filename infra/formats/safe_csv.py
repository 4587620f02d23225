"""Writes CSV in which no cell is a formula when a spreadsheet opens it."""

import csv
import io
import re
from collections.abc import Iterable

BYTE_ORDER_MARK = "\ufeff"
"""Without it at the start of a file, Excel does not read UTF-8."""

_BEFORE_FORMULA = re.compile(r"""(?:^|(?<=[;\t\r\n]))(?=[\s"]*[-+=@－＋＝＠])""")
"""The start of a cell. A spreadsheet that expects semicolons or tabs also starts a cell after each of them."""

Cell = str | int | float | bool | None


def csv_line(cells: Iterable[Cell]) -> str:
    """One row with its line end. Text that could be read as a formula gets an apostrophe before it."""
    line = io.StringIO()
    csv.writer(line).writerow(map(_text, cells))
    return line.getvalue()


def _text(cell: Cell) -> str:
    if isinstance(cell, str):
        return _BEFORE_FORMULA.sub("'", cell)
    if isinstance(cell, float):
        return f"{cell:.6f}"
    return "" if cell is None else str(cell).lower()
