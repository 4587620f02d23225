"""What is kept of each case, in one file for all invocations."""

import re
from pathlib import Path
from typing import NamedTuple

from pydantic import TypeAdapter

from benchmarks.machine import Where
from quorate.infra.disk.files import write_whole
from quorate.schemas.base import Frozen

FILE = Path(__file__).with_name("results.json")


class Task(NamedTuple):
    """A training task whose update has arrived, in seconds from submission. share: its part of a whole task."""

    start: float
    end: float
    share: float = 1.0
    steps: int | None = None


class Timeline(Frozen):
    """tasks: by site. versions: the seconds from submission to each version after 0."""

    tasks: dict[str, list[Task]] = {}
    versions: list[float] = []


class Trial(Frozen, extra="ignore"):
    """One run. seconds: from submission to the printed report; if `is_over`, the limit at which it was cancelled.

    first_seconds, model_seconds: to the first trained version, and until the final model was announced. It is not
    announced if the report comes with it.
    load: over its last minute. flaws: why it does not show what its case says.
    bytes: up and down. bytes_key_holder: None if the release does not count them. counted: updates by owner.
    training_s: the median task of each site. slowed_tasks: in the case `random`.
    idle_shares: of each site in a first run (see `idleness`).
    """

    run: str
    seconds: float
    is_over: bool = False
    load: float = 0.0
    flaws: list[str] = []
    status: str = "cancelled"
    first_seconds: float | None = None
    model_seconds: float | None = None
    version: int = 0
    bytes: int = 0
    bytes_key_holder: int | None = None
    accuracy: float | None = None
    accuracies: dict[str, float | None] = {}
    counted: dict[str, int] = {}
    training_s: dict[str, float] = {}
    slowed_tasks: int = 0
    idle_shares: dict[str, float] = {}
    timeline: Timeline = Timeline()

    @property
    def has_result(self) -> bool:
        return self.status == "finished" and not self.is_over

    @property
    def is_valid(self) -> bool:
        return self.has_result and not self.flaws

    @property
    def final_seconds(self) -> float:
        """Until the final model could be used."""
        return self.model_seconds or self.seconds


class Release(Frozen, extra="ignore"):
    """The runs of one release."""

    version: str
    commit: str
    trials: list[Trial]

    @property
    def typical(self) -> Trial:
        """The run with the median time to its model; of two the slower one. Runs without a result come last."""
        ordered = sorted(self.trials, key=lambda trial: (not trial.has_result, trial.final_seconds))
        return ordered[len(ordered) // 2]


class Measured(Frozen):
    """One case. images: the name of their folder. releases: this checkout, and then the one beside it, if any."""

    where: Where
    images: str
    overrides: tuple[str, ...]
    troubled: str
    releases: list[Release]

    @property
    def typical(self) -> Trial:
        return self.releases[0].typical

    def is_like(self, other: "Measured") -> bool:
        """Whether both are of one commit, machine and setting, so that their figures may be compared."""
        ours, theirs = ((m.where.commit, m.where.cpu, m.where.cores, m.images, m.overrides) for m in (self, other))
        return ours == theirs


_BY_CASE = TypeAdapter(dict[str, Measured])
_NUMBERS = re.compile(rb"\[\n(?:[\d\s.,]|null)+\]")
"""A list that is written on one line."""


def read(path: Path) -> dict[str, Measured]:
    return _BY_CASE.validate_json(path.read_bytes()) if path.exists() else {}


def keep(path: Path, case: str, measured: Measured) -> None:
    """Replace the results of this case only."""
    path.parent.mkdir(parents=True, exist_ok=True)
    text = _BY_CASE.dump_json(read(path) | {case: measured}, indent=1, exclude_defaults=True)
    write_whole(path, _NUMBERS.sub(lambda found: b"".join(found[0].split()), text) + b"\n")
