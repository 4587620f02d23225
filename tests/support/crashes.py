"""Kills runs between any two operations, and compares how they end."""

import contextlib
import shutil
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.experiment import Experiment
from tests.support.embedded import Fuse, Killed, run
from tests.support.sweeps import Sweep

NEVER = 10**9
Point = tuple[int, bool]
"""The number of an operation, from 1, and whether a run dies after it or before it."""


def facts(outcome: Outcome) -> dict[str, object]:
    """What must not depend on crashes: everything but wall time and work done twice (a second encoding)."""
    return outcome.report.model_dump(exclude={"seconds", "encodes"})


def counted_run(experiment: Experiment, root: Path) -> tuple[Outcome, int]:
    """An undisturbed run, and the number of its operations."""
    fuse = Fuse(left=NEVER)
    outcome = run(experiment, root, fuse=fuse)
    return outcome, NEVER - fuse.left


def operations(experiment: Experiment, root: Path) -> int:
    """The number of operations of an undisturbed run."""
    return counted_run(experiment, root)[1]


def places(count: int, many: int) -> Iterator[Point]:
    """About `many` evenly spaced points."""
    step = max(1, count // many)
    return ((place, bool((place // step) % 2)) for place in range(1, count + 1, step))


def resumed(experiment: Experiment, root: Path, place: int, after: bool) -> Outcome:
    """A run that is killed at an operation and started again."""
    with contextlib.suppress(Killed):
        run(experiment, root, fuse=Fuse(place, after))
    return run(experiment, root)


@dataclass
class Snapshots:
    """Stands in for a Fuse, and copies a run's folder at some operations. A copy is what a crash there leaves.

    One run thus gives all crashes of a sweep, and no `finally` tidies up after them.
    """

    root: Path
    points: Collection[Point]
    count: int = 0

    def around(self, operation: Callable[..., Any], *given: Any, **named: Any) -> Any:
        self.count += 1
        place = self.count  # an operation may contain others
        self._copy((place, False))
        result = operation(*given, **named)
        self._copy((place, True))
        return result

    def folder(self, point: Point) -> Path:
        """Where the copy is."""
        place, after = point
        return self.root.with_name(f"killed-{'after' if after else 'before'}-{place}")

    def _copy(self, point: Point) -> None:
        if point in self.points:
            self.root.mkdir(exist_ok=True)
            shutil.copytree(self.root, self.folder(point))


def assert_survives_crashes(
    experiment: Experiment,
    root: Path,
    sweep: Sweep,
    points: int,
    also: Callable[[Outcome, Path], object] = lambda outcome, root: None,
) -> None:
    """Killed at any of about `points` operations, the run ends with the facts of an undisturbed one.

    sweep: the fixture of that name. also: more that must be equal, read from a run's outcome and folder.
    """
    reference = root / "undisturbed"
    undisturbed, count = counted_run(experiment, reference)
    expected = facts(undisturbed), also(undisturbed, reference)
    snapshots = Snapshots(root / "copied", sweep(places(count, points)))
    run(experiment, snapshots.root, fuse=snapshots)
    for folder in map(snapshots.folder, snapshots.points):
        assert folder.is_dir(), "the second run had fewer operations"
        outcome = run(experiment, folder)
        assert (facts(outcome), also(outcome, folder)) == expected, folder.name
