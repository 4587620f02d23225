"""A program that writes the sheets of a workbook as CSV files. `quorate.infra.formats.workbooks` starts it.

It is a separate process, because the library that reads workbooks crashes if a sheet needs too much memory. A single
value far outside the table is enough for that. Rows and columns count from 0 here.

The library, calamine, reads the values. The XML is parsed only for what calamine 0.12 does not tell: hidden rows and
columns, struck cells, the merged cells of an ods file, and the state of formulas. It gives one without a saved value as
an empty cell, which would be an image without labels.

    python -P infra/formats/_workbook.py WORKBOOK FOLDER
"""

import csv
import io
import json
import os
import sys
import threading
import time
from bisect import bisect_left, bisect_right
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any
from xml.etree import ElementTree as ET
from zipfile import BadZipFile, ZipFile

from python_calamine import CalamineError, CalamineSheet, CalamineWorkbook, SheetTypeEnum, SheetVisibleEnum

MEMORY = 4 * 2**30
"""Bytes of memory for this process, and of each file that it writes."""
WATCHED_MEMORY = 2 * 2**30
"""The bytes that it may fill if the system sets no limit. This is less, because a refused sheet really uses them."""

UNSAVED = "#UNSAVED!"
"""As in `workbooks`, which this program does not import."""

MOST_HEADERS = 50
"""Rows with merged cells that are tried as the upper half of a header."""

_TRUE = ("1", "true")
_TABLE = "{urn:oasis:names:tc:opendocument:xmlns:table:1.0}"
_STYLE = "{urn:oasis:names:tc:opendocument:xmlns:style:1.0}"
_CALC = "{urn:org:documentfoundation:names:experimental:calc:xmlns:calcext:1.0}"

Rows = dict[int, list[str]]
"""The rows of a sheet by their numbers, in order. Empty ones may be missing."""
Area = tuple[int, int, int, int]
"""The first and the last row, and the first and the last column."""


@dataclass
class _Markup:
    """What the library misses in a sheet. errors: by row and column, also for formulas without a saved value."""

    merged: list[Area] = field(default_factory=list)
    errors: dict[tuple[int, int], str] = field(default_factory=dict)
    struck: list[tuple[int, int]] = field(default_factory=list)
    hidden_rows: list[int] = field(default_factory=list)
    hidden_columns: list[int] = field(default_factory=list)


def main(workbook: str, folder: str) -> str | None:
    """Write visible sheets to `<number>.csv`, and their names and formatting to `sheets`. Returns an error."""
    _limit()
    sheets = {}
    try:
        with open(workbook, "rb") as file:
            book = CalamineWorkbook.from_filelike(file)
            for number, sheet in enumerate(book.sheets_metadata):
                if sheet.visible == SheetVisibleEnum.Visible and sheet.typ == SheetTypeEnum.WorkSheet:
                    markup = _markup(workbook, sheet.name)
                    cells, merged = _load(book, number, is_ods=_is_ods(workbook))
                    markup.merged = list({*markup.merged, *merged})
                    formatting = _write(cells, markup, Path(folder) / f"{number}.csv")
                    sheets[number] = {"name": " ".join(sheet.name.split()), **formatting}
    except (CalamineError, OSError, MemoryError, ET.ParseError) as e:
        return " ".join(str(e).split()) or type(e).__name__
    (Path(folder) / "sheets").write_text(json.dumps(sheets), encoding="utf-8")
    return None


def _limit() -> None:
    try:
        import resource  # noqa: PLC0415  not on Windows
    except ImportError:
        return
    for kind in (resource.RLIMIT_AS, resource.RLIMIT_FSIZE):
        _, most = resource.getrlimit(kind)
        try:
            resource.setrlimit(kind, (MEMORY if most == resource.RLIM_INFINITY else min(MEMORY, most), most))
        except ValueError, OSError:  # macOS refuses to limit the address space
            if kind == resource.RLIMIT_AS:
                threading.Thread(target=_watch_memory, daemon=True).start()


def _watch_memory() -> None:
    """End the process when it has filled too much memory. The library lets other threads run while it reads."""
    import resource  # noqa: PLC0415

    unit = 1 if sys.platform == "darwin" else 1024
    start = now = resource.getrusage(resource.RUSAGE_SELF)
    # macOS compresses pages when memory is short. They are then not resident, so count the page faults too.
    while max((now.ru_maxrss - start.ru_maxrss) * unit, now.ru_minflt * resource.getpagesize()) < WATCHED_MEMORY:
        time.sleep(0.01)
        now = resource.getrusage(resource.RUSAGE_SELF)
    os.write(2, b"memory allocation failed\n")
    os._exit(1)


def _is_ods(workbook: str) -> bool:
    with suppress(BadZipFile), ZipFile(workbook) as archive:
        return "content.xml" in archive.namelist()
    return False


def _load(book: CalamineWorkbook, number: int, *, is_ods: bool) -> tuple[CalamineSheet, list[Area]]:
    """A sheet, and the merged cells that the library knows. It refuses that question for an ods file."""
    sheet = book.get_sheet_by_index(number, load_merged_cells=not is_ods)
    return sheet, [] if is_ods else [(r, s, c, d) for (r, c), (s, d) in sheet.merged_cell_ranges]


def _write(sheet: Any, markup: _Markup, path: Path) -> dict[str, Any]:
    """Write a sheet from its first used column on. Returns its formatting, with rows that count from 1."""
    _, left = sheet.start or (0, 0)
    width = sheet.width
    rows = {r: list(map(_shown, row)) for r, row in enumerate(sheet.iter_rows()) if row.count("") < width}
    for (r, c), error in markup.errors.items():
        if 0 <= c - left < width:
            rows.setdefault(r, [""] * width)[c - left] = error
    areas = sorted((r, s, max(c - left, 0), min(d - left, width - 1)) for r, s, c, d in markup.merged)
    rows = _unmerged(dict(sorted(rows.items())), [area for area in areas if area[2] <= area[3]])
    across = [area for area in areas if area[2] < area[3]]
    tried = set(sorted({area[0] for area in across})[:MOST_HEADERS])
    with path.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows(rows.get(r, ()) for r in range(max(rows, default=-1) + 1))
    return {
        "hidden_rows": [r + 1 for r in markup.hidden_rows if r in rows],
        "hidden_columns": [c - left for c in markup.hidden_columns if 0 <= c - left < width],
        "struck": [(r + 1, c - left) for r, c in markup.struck if r in rows],
        "across": [(r + 1, c) for r, _, start, end in across if r in rows for c in range(start + 1, end + 1)],
        "spans": [(r + 1, start, end) for r, last, start, end in across if r == last and r in tried],
    }


def _shown(value: Any) -> str:
    """The text of a cell without its number format: 3 instead of 3.0, and at most 15 digits unless it is whole."""
    if isinstance(value, bool):
        return str(value).upper()
    if isinstance(value, float):
        return f"{value:.0f}" if value.is_integer() and abs(value) <= 2**53 else f"{value:.15g}"
    return str(value)


def _unmerged(rows: Rows, areas: list[Area]) -> Rows:
    """The rows with the value of a merged cell in each of its rows. It adds no row. areas: sorted.

    Only the cell's first column gets the value, because the others may mean something else.
    """
    for first, start, end, inside in _covered(rows, areas):  # LibreOffice can keep old values under a merged cell
        value = rows[first][start] if first in rows else ""
        for cells in inside:
            cells[start : end + 1] = [value if cells is rows.get(first) else "", *[""] * (end - start)]
    rows = {r: cells for r, cells in rows.items() if any(cells)}
    for first, start, _, inside in _covered(rows, areas):
        for cells in inside if first in rows else ():
            cells[start] = rows[first][start]
    return rows


def _covered(rows: Rows, areas: list[Area]) -> Iterator[tuple[int, int, int, list[list[str]]]]:
    """For each area its first row, its first and last column, and those of its rows that exist."""
    numbers = list(rows)
    for first, last, start, end in areas:
        yield first, start, end, [rows[r] for r in numbers[bisect_left(numbers, first) : bisect_right(numbers, last)]]


def _markup(workbook: str, name: str) -> _Markup:
    # An xls file is no archive, and an xlsb file has other parts. The library knows their merged cells.
    with suppress(BadZipFile, KeyError), ZipFile(workbook) as archive:
        if _is_ods(workbook):
            return _of_ods(archive.read("content.xml"), name)
        return _of_xlsx(archive, name)
    return _Markup()


def _parts(archive: ZipFile) -> dict[str, str]:
    """The paths of the parts of Excel's workbook, by their ids."""
    links = ET.fromstring(archive.read("xl/_rels/workbook.xml.rels"))
    return {link.attrib["Id"]: "xl/" + link.attrib["Target"].lstrip("/").removeprefix("xl/") for link in links}


def _elements(data: bytes, *names: str) -> Iterator[ET.Element]:
    """The elements with these names in any namespace. Each is emptied after its turn, to save memory."""
    for _, element in ET.iterparse(io.BytesIO(data)):
        if element.tag.rpartition("}")[2] in names:
            yield element
            element.clear()


def _of_xlsx(archive: ZipFile, name: str) -> _Markup:
    book, markup = ET.fromstring(archive.read("xl/workbook.xml")), _Markup()
    ids = {
        own.get("name"): own.get(key, "") for own in book.iterfind(".//{*}sheet") for key in own.attrib if "}" in key
    }
    data, struck = archive.read(_parts(archive)[ids[name]]), _struck_styles(archive)
    if not (struck or any(sign in data for sign in (b't="e"', b"<f", b":f>", b'hidden="1"', b'hidden="true"'))):
        return markup  # parsing takes longer than all else
    r, zeros, is_calculated = -1, list[tuple[int, int]](), False
    for line in _elements(data, "col", "row"):
        if line.tag.endswith("col"):
            if line.get("hidden") in _TRUE:
                markup.hidden_columns += range(int(line.attrib["min"]) - 1, int(line.attrib["max"]))
            continue
        r, c, space = int(line.get("r", r + 2)) - 1, -1, line.tag.removesuffix("row")
        for cell in line:
            r, c = _place(at) if (at := cell.get("r")) else (r, c + 1)
            value, kind = cell.findtext(space + "v"), cell.get("t")
            is_formula = cell.find(space + "f") is not None
            if kind == "e" and value:
                markup.errors[r, c] = value
            if is_formula and value == "0":
                zeros.append((r, c))
            elif is_formula and (value or (value == "" and kind == "str") or kind == "inlineStr"):
                is_calculated = True
            elif is_formula:
                markup.errors[r, c] = UNSAVED
            if cell.get("s") in struck:
                markup.struck.append((r, c))
        markup.hidden_rows += [r] if line.get("hidden") in _TRUE else []
    # XlsxWriter saves 0 for each formula, and asks the spreadsheet to calculate.
    if not is_calculated and any(own.get("fullCalcOnLoad") in _TRUE for own in book.iterfind("{*}calcPr")):
        markup.errors |= dict.fromkeys(zeros, UNSAVED)
    return markup


def _struck_styles(archive: ZipFile) -> set[str]:
    if "xl/styles.xml" not in archive.namelist():
        return set()
    styles = ET.fromstring(archive.read("xl/styles.xml"))
    fonts = enumerate(styles.iterfind("{*}fonts/{*}font"))
    struck = {str(i) for i, font in fonts if any(own.get("val", "1") in _TRUE for own in font.iterfind("{*}strike"))}
    return {str(i) for i, style in enumerate(styles.iterfind("{*}cellXfs/{*}xf")) if style.get("fontId") in struck}


def _place(name: str) -> tuple[int, int]:
    """The row and the column of a cell such as `AB7`."""
    letters, column = name.rstrip("0123456789"), 0
    for letter in letters.upper():
        column = 26 * column + ord(letter) - ord("@")
    return int(name[len(letters) :]) - 1, column - 1


def _of_ods(data: bytes, name: str) -> _Markup:
    signs = (b"-spanned=", b":visibility=", b':value-type="error"', b":text-line-through-style=")
    markup, struck, r, column = _Markup(), set[str | None](), 0, 0
    for line in _elements(data, "style", "table", "table-column", "table-row") if any(s in data for s in signs) else ():
        is_hidden = line.get(_TABLE + "visibility", "visible") != "visible"
        if line.tag == _TABLE + "table":
            if line.get(_TABLE + "name") == name:
                # pandas writes spans of wrong sizes, which cover no cells.
                return markup if b"covered-table-cell" in data else replace(markup, merged=[])
            markup, r, column = _Markup(), 0, 0
        elif line.tag == _TABLE + "table-column":
            first, column = column, column + _count(line, "columns-repeated")
            markup.hidden_columns += range(first, column) if is_hidden else ()
        elif line.tag == _TABLE + "table-row":
            first, r = r, r + _count(line, "rows-repeated")
            markup.hidden_rows += range(first, r) if is_hidden else ()
            _add_ods_cells(markup, line, range(first, r), struck)
        elif any(own.get(_STYLE + "text-line-through-style", "none") != "none" for own in line):
            struck.add(line.attrib[_STYLE + "name"])
    return _Markup()


def _add_ods_cells(markup: _Markup, row: ET.Element, numbers: range, struck: set[str | None]) -> None:
    end = 0
    for cell in row:
        start, end = end, end + _count(cell, "columns-repeated")
        down, across = (_count(cell, f"{what}-spanned") - 1 for what in ("rows", "columns"))
        for r, c in ((r, c) for r in numbers for c in range(start, end)) if len(cell) or down or across else ():
            markup.merged += [(r, r + down, c, c + across)] if down or across else []
            markup.struck += [(r, c)] if cell.get(_TABLE + "style-name") in struck else []
            if cell.get(_CALC + "value-type") == "error":
                text = cell.findtext("{*}p", "")
                markup.errors[r, c] = text if text.startswith("#") else "#VALUE!"  # as Excel shows `Err:502`


def _count(element: ET.Element, what: str) -> int:
    return int(element.get(f"{_TABLE}number-{what}", 1))


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
