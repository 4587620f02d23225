"""A comparison as files for a paper: its table as CSV and LaTeX, its curves as PNG and PDF, and its page."""

import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path

from quorate.infra.disk.files import os_errors, write_whole
from quorate.infra.formats.safe_csv import Cell, csv_line
from quorate.infra.settings import require_extra
from quorate.infra.terminal.formatting import plain
from quorate.reports.comparison_text import score_rows
from quorate.reports.document import Rows
from quorate.schemas.errors import ConfigError
from quorate.schemas.from_events.comparison import Comparison, Estimate
from quorate.schemas.run_records import Event

FILES = ("table.csv", "table.tex", "curves.png", "curves.pdf", "comparison.html")

_COLUMNS = (
    "method", "test", "measure", "seeds", "images", "score", "low", "high",
    "minus", "difference", "difference_low", "difference_high",
)  # fmt: skip

_IN_LATEX = str.maketrans(
    {letter: f"\\{letter}" for letter in "&%$#_{}"}
    | {letter: f"{{{letter}}}" for letter in "[*"}  # after the end of a row, they would belong to that command
    | {"\\": r"\textbackslash{}", "~": r"\textasciitilde{}", "^": r"\textasciicircum{}", "–": "--"}
    | {"<": r"\textless{}", ">": r"\textgreater{}", "|": r"\textbar{}"}
)


def prepare(folder: Path) -> None:
    """Make the folder, and check for the libraries. Raises ConfigError."""
    require_extra("a figure", "jinja2", "matplotlib")
    with os_errors(ConfigError, f"cannot make the folder {folder}"):
        folder.mkdir(parents=True, exist_ok=True)


def write_files(comparison: Comparison, journals: Mapping[str, Sequence[Event]], folder: Path) -> list[Path]:
    """Write the FILES, each as a whole and none before all are made. Returns their paths. Raises ConfigError."""
    prepare(folder)
    from quorate.reports.html import comparison_page  # noqa: PLC0415

    curves = comparison_page.curves_of(comparison, journals)
    contents = (
        as_csv(comparison).encode(errors="replace"),
        as_latex(comparison).encode(errors="replace"),
        *(comparison_page.figure(comparison, curves, kind) for kind in ("png", "pdf")),
        comparison_page.render(comparison, journals).encode(errors="replace"),
    )
    paths = [folder / name for name in FILES]
    for path, content in zip(paths, contents, strict=True):
        with os_errors(ConfigError, f"cannot write {path}"):
            write_whole(path, content)
            path.chmod(0o644)  # for others to read
    return paths


def as_csv(comparison: Comparison) -> str:
    """Return a row for each test and group. Scores are shares from 0 to 1."""
    return "".join(map(csv_line, [_COLUMNS, *_csv_rows(comparison)]))


def _csv_rows(comparison: Comparison) -> Iterator[list[Cell]]:
    for test in comparison.tests:
        for group in comparison.groups:
            score = group.estimates.get(test)
            difference = comparison.difference(group, test)
            about: list[Cell] = [group.name, test, comparison.measure, score.seeds if score else 0]
            minus = comparison.groups[0].name if difference else None
            yield [*about, group.images.get(test), *_numbers(score), minus, *_numbers(difference)]


def _numbers(found: Estimate | None) -> list[Cell]:
    return [found.mean, found.low, found.high] if found else [None] * 3


def as_latex(comparison: Comparison) -> str:
    """Return a `tabular` for each test, which needs no package. Comments have its title and the notes."""
    tabulars = (line for test in comparison.tests for line in _tabular(score_rows(comparison, test)))
    return "".join(f"{line}\n" for line in (*tabulars, *(f"% {plain(note)}" for note in comparison.notes)))


def _tabular(table: Rows) -> Iterator[str]:
    yield f"% {plain(table.title)}"
    yield rf"\begin{{tabular}}{{l{'r' * (len(table.head) - 1)}}}"
    yield from (r"\hline", _latex_row(table.head), r"\hline", *map(_latex_row, table.rows), r"\hline")
    yield from (r"\end{tabular}", "")


def _latex_row(cells: Sequence[str]) -> str:
    name, *numbers = (plain(cell).translate(_IN_LATEX) for cell in cells)
    return " & ".join([name, *(re.sub(r"[-+](?=\d)", r"$\g<0>$", number) for number in numbers)]) + r" \\"
