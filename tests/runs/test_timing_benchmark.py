"""The benchmark of what users call runs, and the manual has a line for each of its rows."""

import re
from pathlib import Path

from click.testing import CliRunner

from benchmarks.timing.__main__ import main
from benchmarks.timing.rows import ROWS


def test_the_manual_has_every_row():
    page = (Path(__file__).parents[2] / "docs/reference/timings.md").read_text(encoding="utf-8")
    assert [row.call for row in ROWS.values() if f"| {row.label} |" not in page] == []


def test_a_command_and_a_function_are_timed_beside_their_alternatives(tmp_path):
    done = CliRunner().invoke(main, [str(tmp_path), "run", "python-cached", "--size", "40,2,2"])
    assert done.exit_code == 0, done.output
    lines = [line for line in done.stdout.splitlines() if line.startswith("| `")]
    assert [len(re.findall(r"\| [\d.]+ m?s", line)) for line in lines] == [2, 2]
