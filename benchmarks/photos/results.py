"""The measured numbers of one table."""

import operator
from pathlib import Path
from statistics import fmean

from pydantic import Field

from benchmarks import saved_results
from quorate.schemas.base import Frozen

QUESTIONS = {
    "own_images": "the owners' own images",
    "equal_classes": "balanced accuracy",
    "other_owners": "the other owners' images",
}
"""Those of the verdict, by their keys in a report."""


class Measured(Frozen):
    """Accuracies of one run, 0 to 1. hits: for each owner, a 1 for each right answer and a 0 for each wrong one."""

    row: str
    column: str
    seed: int
    numbers: dict[str, float]
    hits: tuple[str, ...] = Field(default=(), exclude_if=operator.not_)


class WithHits(dict[str, float]):
    """The numbers of a run that also has `Measured.hits`."""

    hits: tuple[str, ...] = ()


class Table(saved_results.Kept):
    runs: tuple[Measured, ...] = ()
    is_complete: bool = False

    @property
    def rows(self) -> list[str]:
        return list(dict.fromkeys(run.row for run in self.runs))

    @property
    def columns(self) -> list[str]:
        return list(dict.fromkeys(run.column for run in self.runs))

    def like(self, other: "Table") -> "Table":
        """The runs with the sets and seeds of another table, in its order."""
        cells = dict.fromkeys((run.column, run.seed) for run in other.runs)
        return self.model_copy(update={"runs": tuple(r for c in cells for r in self.runs if (r.column, r.seed) == c)})

    def means(self, row: str, number: str) -> list[float]:
        """In percent: the mean over the seeds for each column, and then the mean of these."""
        cells = ([r.numbers[number] for r in self.runs if (r.row, r.column) == (row, c)] for c in self.columns)
        found = [100 * fmean(cell) for cell in cells]
        return [*found, fmean(found)]


def file_of(name: str, folder: Path) -> Path:
    return folder / f"photos_{name}.json"


def newest(name: str, folder: Path) -> Table | None:
    return saved_results.newest(file_of(name, folder), Table, lambda table: table.is_complete)
