"""Reads the sheets of workbooks of Excel and LibreOffice (xlsx, xls, xlsb, ods) as CSV."""

import json
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path

from quorate.schemas.errors import DataError

BEGINNINGS = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1")
"""The first bytes of workbooks: of a zip archive, or of a compound file of old versions of Office."""

TIMEOUT_S = 120
"""Seconds for one workbook. A million rows take about ten."""

UNSAVED = "#UNSAVED!"
"""Stands for a formula without a saved value. Programs such as openpyxl write formulas, but do not calculate them."""

SAVE_FORMULAS = "open the workbook in Excel or LibreOffice, recalculate it, and save it"


@dataclass(frozen=True)
class Formatting:
    """What a sheet hides, strikes through or merges. Rows count from 1, columns from 0.

    struck: a row and a column each. across: the same for the cells that are merged into one on their left.
    spans: the row, the first and the last column of the merged cells that may be groups above titles.
    """

    hidden_rows: Sequence[int] = ()
    hidden_columns: Sequence[int] = ()
    struck: Sequence[Sequence[int]] = ()
    across: Sequence[Sequence[int]] = ()
    spans: Sequence[Sequence[int]] = field(default_factory=list)


def read_sheets(file: Path) -> dict[str, bytes]:
    """The visible sheets by name, as CSV in UTF-8 with one line for each row. Raises DataError."""
    return {name: text for name, (text, _) in read_workbook(file).items()}


def read_workbook(file: Path) -> dict[str, tuple[bytes, Formatting]]:
    """The same, each with its formatting. A merged cell has its value in all its rows. Raises DataError."""
    with tempfile.TemporaryDirectory() as folder:
        program = [sys.executable, "-P", str(Path(__file__).with_name("_workbook.py")), str(file), folder]
        try:
            done = subprocess.run(
                program, stdin=subprocess.DEVNULL, capture_output=True, timeout=TIMEOUT_S, check=False
            )
        except subprocess.TimeoutExpired:
            raise _unreadable(file, f"it takes longer than {TIMEOUT_S} s") from None
        if done.returncode < 0 or b"allocation" in done.stderr or b"Cell limit" in done.stderr:
            raise _unreadable(file, "it is too large; a single value far outside the table can cause that")
        if done.returncode:
            raise _unreadable(file, done.stderr.decode(errors="replace").strip().rpartition("\n")[2][:200])
        sheets = json.loads((Path(folder) / "sheets").read_bytes())
        return {
            own.pop("name"): ((Path(folder) / f"{n}.csv").read_bytes(), Formatting(**own)) for n, own in sheets.items()
        }


def _unreadable(file: Path, why: str) -> DataError:
    why += "; it may have a password" if "detect file format" in why else ""
    return DataError(f"cannot read {file} as a workbook: {why}", hint="save its sheet as `CSV UTF-8`")
