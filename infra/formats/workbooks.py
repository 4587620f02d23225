"""Reads the sheets of workbooks of Excel and LibreOffice (xlsx, xls, xlsb, ods) as CSV."""

import subprocess
import sys
import tempfile
from pathlib import Path

from quorate.schemas.errors import DataError

BEGINNINGS = (b"PK\x03\x04", b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1")
"""The first bytes of workbooks: of a zip archive, or of a compound file of old versions of Office."""

TIMEOUT_S = 120
"""Seconds for one workbook. A million rows take about ten."""


def read_sheets(file: Path) -> dict[str, bytes]:
    """The visible sheets by name, as CSV in UTF-8 with one line for each row. Raises DataError."""
    with tempfile.TemporaryDirectory() as folder:
        program = [sys.executable, "-P", str(Path(__file__).with_name("_workbook.py")), str(file), folder]
        try:
            done = subprocess.run(
                program, stdin=subprocess.DEVNULL, capture_output=True, timeout=TIMEOUT_S, check=False
            )
        except subprocess.TimeoutExpired:
            raise _unreadable(file, f"it takes longer than {TIMEOUT_S} s") from None
        if done.returncode < 0 or b"allocation" in done.stderr:
            raise _unreadable(file, "it is too large; a single value far outside the table can cause that")
        if done.returncode:
            raise _unreadable(file, done.stderr.decode(errors="replace").strip().rpartition("\n")[2][:200])
        sheets = (Path(folder) / "sheets").read_text(encoding="utf-8").splitlines()
        return {name: (Path(folder) / f"{n}.csv").read_bytes() for n, _, name in (s.partition(" ") for s in sheets)}


def _unreadable(file: Path, why: str) -> DataError:
    return DataError(f"cannot read {file} as a workbook: {why}", hint="save its sheet as `CSV UTF-8`")
