"""The selector Oort in whole runs."""

from pathlib import Path
from typing import Any

import pytest

from quorate.orchestrator.simulation.simulator import Simulator
from tests.support.crashes import assert_survives_crashes
from tests.support.embedded import run
from tests.support.product import Commits, FileBlobs, plan
from tests.support.small_runs import FEDBUFF, QUORUM, SLOW, SYNC, events, small
from tests.support.sweeps import Sweep
from tests.support.toys import paint


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


CHOICE = {"name": "oort", "params": {"window": 2, "most": 2, "prefer": 0.5}}
PAPER = {"keep_latest": False, "min_updates": 0}
"""A version is the mean of its own updates, and only the selector decides who takes part."""

MODES: dict[str, Any] = {
    "synchronous": {
        "rounds": {**SYNC, **PAPER, "versions": 6, "in_flight": 2, "quorum": 2, "floor": 2},
        "simulate": SLOW,
    },
    "k of n": {"rounds": {**QUORUM, **PAPER, "in_flight": 3}, "simulate": {**SLOW, "dropout": 0.1}},
    "buffered": {"rounds": {**FEDBUFF, **PAPER, "versions": 8, "in_flight": 2}, "simulate": SLOW},
}


@pytest.mark.parametrize("mode", MODES)
def test_a_run_knows_the_seconds_and_the_loss_of_each_client(images: Path, tmp_path: Path, mode: str) -> None:
    made = small(images, selector=CHOICE, **MODES[mode])
    outcome = run(made, tmp_path)
    last = Commits("r", FileBlobs(tmp_path / "blobs")).last()
    assert last is not None and last.selector["versions"] == outcome.report.version
    lines, simulator = last.selector["clients"], Simulator.of(plan(made), virtual=True)
    assert {c: line[0] for c, line in lines.items()} == {c: last.ledger[c].asked for c in lines}
    told_ = {e.client: e for e in events(outcome.events, "accepted", "late") if e.version < last.version}
    for a in last.counted:
        assert lines[a.client][2] == a.seconds == pytest.approx(simulator._seconds(a.client, a.base))
    assert sum(line[1] is not None for line in lines.values()) == len(told_) > 1


def test_who_is_closed_without_is_as_slow_as_it_was_waited_for(images: Path, tmp_path: Path) -> None:
    rounds = {**SYNC, **PAPER, "versions": 4, "in_flight": 3, "quorum": 1, "floor": 1}
    selector = {"name": "oort", "params": {"most": 2, "prefer": 0.5}}  # the run is too short for a window
    outcome = run(small(images, selector=selector, rounds=rounds, simulate=SLOW), tmp_path)
    asked = {(e.client, e.version): e.at for e in events(outcome.events, "asked")}
    waited: dict[str, float] = {}
    for closed in events(outcome.events, "closed"):
        for client in closed.facts["without"]:
            seconds = closed.at - asked[client, closed.version - 1]
            waited[client] = max(seconds, waited.get(client, 0.0))
    last = Commits("r", FileBlobs(tmp_path / "blobs")).last()
    assert last is not None
    never = {c: line[2] for c, line in last.selector["clients"].items() if line[0] and line[1] is None}
    assert never and never == pytest.approx({c: waited[c] for c in never})


@pytest.mark.parametrize("mode", ["k of n", "buffered"])
def test_killed_anywhere_the_same_clients_are_asked(images: Path, tmp_path: Path, mode: str, sweep: Sweep) -> None:
    made = small(images, selector=CHOICE, codec={"name": "fp16"}, **MODES[mode])
    assert_survives_crashes(made, tmp_path, sweep, 6)
