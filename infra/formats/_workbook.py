"""A program that writes the sheets of a workbook as CSV files. `quorate.infra.formats.workbooks` starts it.

It is a separate process, because the library that reads workbooks crashes if a sheet needs too much memory. A single
value far outside the table is enough for that.

    python -P infra/formats/_workbook.py WORKBOOK FOLDER
"""

import csv
import os
import sys
import threading
import time
from pathlib import Path
from typing import Any

from python_calamine import CalamineError, CalamineWorkbook, SheetVisibleEnum

MEMORY = 4 * 2**30
"""Bytes of memory for this process, and of each file that it writes."""
WATCHED_MEMORY = 2 * 2**30
"""The bytes that it may fill if the system sets no limit. This is less, because a refused sheet really uses them."""


def main(workbook: str, folder: str) -> str | None:
    """Write visible sheets to `<number>.csv`, and a line `<number> <name>` for each to `sheets`. Returns an error."""
    _limit()
    names = []
    try:
        with open(workbook, "rb") as file:
            book = CalamineWorkbook.from_filelike(file)
            for number, sheet in enumerate(book.sheets_metadata):
                if sheet.visible == SheetVisibleEnum.Visible:
                    _write(book.get_sheet_by_index(number), Path(folder) / f"{number}.csv")
                    names.append(f"{number} {' '.join(sheet.name.split())}\n")
    except (CalamineError, OSError, MemoryError) as e:
        return " ".join(str(e).split()) or type(e).__name__
    (Path(folder) / "sheets").write_text("".join(names), encoding="utf-8")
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
        except (ValueError, OSError):  # macOS refuses to limit the address space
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


def _write(sheet: Any, path: Path) -> None:
    above, _ = sheet.start or (0, 0)
    with path.open("w", encoding="utf-8", newline="") as file:
        file.write("\n" * above)
        csv.writer(file, lineterminator="\n").writerows([_shown(value) for value in row] for row in sheet.iter_rows())


def _shown(value: Any) -> str:
    """The text that the spreadsheet shows in the cell: 3 instead of 3.0, and at most 15 digits."""
    if isinstance(value, bool):
        return str(value).upper()
    return f"{value:.15g}" if isinstance(value, float) else str(value)


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
