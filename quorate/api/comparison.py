"""Runs side by side, for programs and notebooks."""

import io
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from rich.console import Console

from quorate.api.html import paragraph, table
from quorate.reports.comparison_text import print_comparison
from quorate.reports.html.file import write_comparison
from quorate.schemas.from_events import comparison
from quorate.schemas.from_events.comparison import Estimate
from quorate.schemas.run_records import Event

Row = dict[str, Any]

WIDTH = 100
"""Characters of a line of text."""
_FIGURES = ("zero_shot", "accuracy", "gain", "worst", "held_out")


class Comparison:
    """Runs side by side; printed, it is what `quorate compare` prints. Accuracies are shares, 0 to 1.

    runs: a row for each run. groups: a row for each set of runs that differ only in their seed, with the means over
    them and their 95 % intervals (`accuracy_low`, `accuracy_high`). differences: a row for each set after the first,
    with its paired differences from the first. notes: which runs were tested on other images.
    If all runs have AUCs, the rows also have those: `auc` is the mean of the owners, `auc_gain` its gain, and so on.
    Runs on captions have `recall`, `recall_gain` and so on, for the mean recall.
    """

    def __init__(self, found: comparison.Comparison, journals: Mapping[str, Sequence[Event]] | None = None) -> None:
        self._found, self._journals = found, journals or {}
        self.runs = [_renamed(run.model_dump()) for run in found.runs]
        self.groups = [
            {"group": g.group, "method": g.method, "codec": g.codec, "rounds": g.mode, **_columns(g.estimates)}
            for g in found.groups
        ]
        self.differences = [{"group": d.group, "minus": d.minus, **_columns(d.estimates)} for d in found.differences]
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

    def __str__(self) -> str:
        out = io.StringIO()
        print_comparison(self._found, Console(file=out, width=WIDTH))
        return "\n".join(line.rstrip() for line in out.getvalue().splitlines())

    __repr__ = __str__

    def _repr_html_(self) -> str:
        measures = [_in_measure(name, self._found.measure) for name in _FIGURES]
        parts = [table(self.runs, ("run", "group", "seed", "status", "version", *measures))]
        if len(self.runs) > len(self.groups):
            parts += [paragraph("Means over seeds"), table(self.groups, ("group", "method", "seeds", *measures[1:]))]
        return "".join([*parts, *map(paragraph, self.notes)])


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
