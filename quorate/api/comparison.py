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
        if found.by_auc:
            by_auc = Comparison(found.by_auc)
            _add_aucs([*self.runs, *self.groups], [*by_auc.runs, *by_auc.groups])
            _add_aucs(self.differences, by_auc.differences)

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
        measures = [_as_auc(name) if self._found.by_auc else name for name in _FIGURES]
        parts = [table(self.runs, ("run", "group", "seed", "status", "version", *measures))]
        if len(self.runs) > len(self.groups):
            parts += [paragraph("Means over seeds"), table(self.groups, ("group", "method", "seeds", *measures[1:]))]
        return "".join([*parts, *map(paragraph, self.notes)])


def _add_aucs(rows: Sequence[Row], by_auc: Sequence[Row]) -> None:
    for row, aucs in zip(rows, by_auc, strict=False):
        row |= {_as_auc(name): value for name, value in aucs.items() if name.startswith(_FIGURES)}


def _as_auc(column: str) -> str:
    return f"auc_{column}".replace("_accuracy", "")


def _columns(estimates: Mapping[str, Estimate]) -> Row:
    """The columns of some estimates."""
    row: Row = {"seeds": max((e.seeds for e in estimates.values()), default=0)}
    for measure, e in estimates.items():
        row |= {measure: e.mean, f"{measure}_low": e.low, f"{measure}_high": e.high}
    return _renamed(row)


def _renamed(row: Row) -> Row:
    """The row, with the mean called accuracy as in a `Result`."""
    return {name.replace("mean", "accuracy"): value for name, value in row.items()}
