"""Runs side by side, for programs and notebooks."""

import io
from collections.abc import Mapping, Sequence
from html import escape
from pathlib import Path
from typing import Any

from rich.console import Console

from quorate.infra.terminal.formatting import plain
from quorate.reports.comparison_files import write_files
from quorate.reports.comparison_text import print_comparison, tables, verdicts
from quorate.reports.document import Rows
from quorate.reports.html.file import write_comparison
from quorate.schemas.from_events import comparison
from quorate.schemas.from_events.comparison import TESTS, ComparedRun, Estimate, SeedGroup
from quorate.schemas.run_records import Event

Row = dict[str, Any]

WIDTH = 100
"""Characters of a line of text."""
_FIGURES = ("zero_shot", "accuracy", "gain", "worst", "held_out")


class Comparison:
    """Runs side by side; printed, it is what `quorate compare` prints. Accuracies are shares, 0 to 1.

    runs: a row for each run. groups: a row for each set of runs that differ only in their seed, with its `name`, the
    means over them and their 95 % intervals. differences: a row for each set after the first, with its paired
    differences from the first. notes: which runs were tested on other images.
    `headline` is the score over all test images, with `headline_low`, `headline_high` and `headline_images`.
    `central_test` is that on the central test set, and `accuracy` the mean over the owners.
    If all runs have AUCs, the rows also have those: `auc` is the mean of the owners, `auc_gain` its gain, and so on.
    Runs on captions have `recall`, `recall_gain` and so on, for the mean recall.
    """

    def __init__(self, found: comparison.Comparison, journals: Mapping[str, Sequence[Event]] | None = None) -> None:
        self._found, self._journals = found, journals or {}
        self.runs = [_run_row(run, found.names[run.group]) for run in found.runs]
        self.groups = list(map(_group_row, found.groups))
        self.differences = [
            {"group": d.group, "name": found.names[d.group], "minus": d.minus, **_columns(d.estimates)}
            for d in found.differences
        ]
        self.notes = list(found.notes)
        if found.shown is not found:
            shown = Comparison(found.shown)
            _add_scores([*self.runs, *self.groups], [*shown.runs, *shown.groups], found.measure)
            _add_scores(self.differences, shown.differences, found.measure)

    def report(self, path: str | Path = "comparison.html") -> Path:
        """Write a page with the curves of all runs, and return its path. Raises ConfigError."""
        target = Path(path).expanduser()
        write_comparison(self._found, self._journals, target)
        return target

    def save(self, folder: str | Path) -> list[Path]:
        """Write the table as CSV and LaTeX, the curves as PNG and PDF, and the page. Raises ConfigError."""
        return write_files(self._found, self._journals, Path(folder).expanduser())

    def __str__(self) -> str:
        out = io.StringIO()
        print_comparison(self._found, Console(file=out, width=WIDTH))
        return "\n".join(line.rstrip() for line in out.getvalue().splitlines())

    __repr__ = __str__

    def _repr_html_(self) -> str:
        parts = [*map(_paragraph, verdicts(self._found)), *map(_table, tables(self._found))]
        return "".join([*parts, *map(_paragraph, self.notes)])


def _paragraph(text: str) -> str:
    return f"<p>{escape(plain(text))}</p>"


def _table(rows: Rows) -> str:
    head = "".join(f"<th>{escape(plain(cell))}</th>" for cell in rows.head)
    body = ("".join(f"<td>{escape(plain(cell))}</td>" for cell in row) for row in rows.rows)
    return f"{_paragraph(rows.title)}<table>{''.join(f'<tr>{row}</tr>' for row in (head, *body))}</table>"


def _run_row(run: ComparedRun, name: str) -> Row:
    row = _renamed(run.model_dump(exclude=set[str](TESTS))) | {"name": name}
    for test in TESTS:
        if (found := getattr(run, test)) and (score := found.score):
            row |= {test: score.value, f"{test}_low": score.low, f"{test}_high": score.high}
            row[f"{test}_images"] = found.images
    return row


def _group_row(group: SeedGroup) -> Row:
    row = {"group": group.group, "name": group.name, "method": group.method, "codec": group.codec, "rounds": group.mode}
    return row | _columns(group.estimates) | {f"{test}_images": count for test, count in group.images.items()}


def _add_scores(rows: Sequence[Row], shown: Sequence[Row], measure: str) -> None:
    for row, scores in zip(rows, shown, strict=False):
        row |= {_in_measure(name, measure): value for name, value in scores.items() if name.startswith(_FIGURES)}


def _in_measure(column: str, measure: str) -> str:
    return column if measure == "accuracy" else f"{measure.lower()}_{column}".replace("_accuracy", "")


def _columns(estimates: Mapping[str, Estimate]) -> Row:
    """The columns of some estimates."""
    row: Row = {"seeds": max((e.seeds for e in estimates.values()), default=0)}
    for measure, e in estimates.items():
        row |= {measure: e.mean, f"{measure}_low": e.low, f"{measure}_high": e.high}
    return _renamed(row)


def _renamed(row: Row) -> Row:
    """The row, with the mean called accuracy as in a `Result`."""
    return {name.replace("mean", "accuracy"): value for name, value in row.items()}
