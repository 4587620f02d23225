"""What an update costs does not grow with the number of clients: Python's calls are counted, for a clock would lie."""

import itertools
import sys
from pathlib import Path
from statistics import median
from typing import Any

import pytest

from benchmarks import overhead_job
from benchmarks.memory import EIGHT
from tests.support.embedded import runtime
from tests.support.product import Event, Experiment, plan
from tests.support.product import run as runs

FEW, MANY = 15, 120
SLOW = {"latency": {"name": "lognormal"}}
COMES_AND_GOES = {"presence": {"name": "sessions", "params": {"on_s": 500, "off_s": 5}}, **SLOW}


def _calls(asked: Experiment, root: Path) -> float:
    """Calls of functions per update, from the closing of one version to that of the next: the median."""
    count, closed = 0, list[tuple[int, int]]()

    def called(frame: object, event: str, argument: object) -> None:
        nonlocal count
        count += event in ("call", "c_call")

    def watch(event: Event) -> None:
        if event.event == "closed":
            closed.append((count, event.facts["counted"]))

    before = sys.getprofile()
    sys.setprofile(called)
    try:
        runs.execute(plan(asked), runtime(root), asked.name, watch)
    finally:
        sys.setprofile(before)
    return median((now - was) / counted for (was, _), (now, counted) in itertools.pairwise(closed))


@pytest.mark.parametrize(
    ("everybody", "rounds", "simulate"),
    [
        (False, EIGHT, COMES_AND_GOES),
        (False, {**EIGHT, "quorum": 1, "floor": 1, "apply": "mix"}, SLOW),
        (True, {}, SLOW),
    ],
    ids=["eight who come and go", "one by one", "everybody one by one"],
)
def test_an_update_takes_as_many_calls_with_many_clients_as_with_few(
    tmp_path: Path, everybody: bool, rounds: dict[str, Any], simulate: dict[str, Any] | None
) -> None:
    found = []
    for clients in (FEW, MANY):
        versions = 3 if everybody else 36  # rounds differ, so a median of few says little
        asked = overhead_job.experiment(versions, clients=clients, numbers=8, **rounds)
        asked = Experiment.model_validate({**asked.model_dump(mode="json"), "simulate": simulate})
        found.append(_calls(asked, tmp_path / str(clients)))
    assert found[1] <= 1.1 * found[0]
