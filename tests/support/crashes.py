"""Kills runs between any two operations, and compares how they end."""

import contextlib
from collections.abc import Callable, Iterator
from pathlib import Path

from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.experiment import Experiment
from tests.support.embedded import Fuse, Killed, run
from tests.support.tiers import Sweep

NEVER = 10**9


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


def places(count: int, many: int) -> Iterator[tuple[int, bool]]:
    """About `many` evenly spaced operations, each with whether the run dies after it or before it."""
    step = max(1, count // many)
    return ((place, bool((place // step) % 2)) for place in range(1, count + 1, step))


def resumed(experiment: Experiment, root: Path, place: int, after: bool) -> Outcome:
    """A run that is killed at an operation and started again."""
    with contextlib.suppress(Killed):
        run(experiment, root, fuse=Fuse(place, after))
    return run(experiment, root)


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
    for place, after in sweep(places(count, points)):
        folder = root / f"killed-{place}"
        outcome = resumed(experiment, folder, place, after)
        assert (facts(outcome), also(outcome, folder)) == expected, f"killed at operation {place}, {after=}"
