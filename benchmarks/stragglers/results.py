"""What is kept of each case, in one file for all invocations."""

from pathlib import Path

from pydantic import TypeAdapter

from benchmarks.machine import Where
from quorate.infra.disk.files import write_whole
from quorate.schemas.base import Frozen

FILE = Path(__file__).with_name("results.json")


class Trial(Frozen):
    """One run. seconds: from submission to the result; if `is_over`, the limit at which it was cancelled.

    load: over its last minute. naming: the lines of its summary about the troubled site. flaws: why it does not show
    what its case says. bytes: up and down. counted: updates by owner. training_s: the median task of each site.
    model_seconds: from submission until the model could be used, if that was before the result.
    final_seconds: the same for the last model of a run that has delivered several.
    """

    run: str
    seconds: float
    is_over: bool = False
    load: float = 0.0
    naming: list[str] = []
    flaws: list[str] = []
    status: str = "cancelled"
    report_seconds: float | None = None
    model_seconds: float | None = None
    final_seconds: float | None = None
    version: int = 0
    bytes: int = 0
    accuracy: float | None = None
    accuracies: dict[str, float | None] = {}
    counted: dict[str, int] = {}
    training_s: dict[str, float] = {}
    deadline_s: float = 0.0
    is_masked: bool = False

    @property
    def has_result(self) -> bool:
        return self.status == "finished" and not self.is_over

    def plus_deadlines(self, number: int) -> float:
        return self.seconds + number * self.deadline_s


class Release(Frozen):
    """The runs of one release. goal_s: with a dead site, from the healthy time that was known then."""

    version: str
    commit: str
    trials: list[Trial]
    goal_s: float | None = None

    @property
    def typical(self) -> Trial:
        """The run with the median time; of two the slower one. Runs without a result count as the slowest."""
        return sorted(self.trials, key=lambda trial: (not trial.has_result, trial.seconds))[len(self.trials) // 2]


class Measured(Frozen):
    """One case. images: the name of their folder. releases: this checkout, and then the one beside it, if any."""

    where: Where
    images: str
    overrides: tuple[str, ...]
    troubled: str
    releases: list[Release]


_BY_CASE = TypeAdapter(dict[str, Measured])


def read(path: Path) -> dict[str, Measured]:
    return _BY_CASE.validate_json(path.read_bytes()) if path.exists() else {}


def keep(path: Path, case: str, measured: Measured) -> None:
    """Replace the results of this case only."""
    path.parent.mkdir(parents=True, exist_ok=True)
    write_whole(path, _BY_CASE.dump_json(read(path) | {case: measured}, indent=1) + b"\n")
