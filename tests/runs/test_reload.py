"""What a loop that goes on has to read again: server tensors, the selector's own state, updates beyond the memory."""

import contextlib
import json
import shutil
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from random import Random
from typing import Any

import pytest

from quorate.orchestrator.engine.effects import admission
from quorate.plugin import Frozen
from tests.support.crashes import assert_survives_crashes, counted_run, facts, places
from tests.support.embedded import Fuse, Killed, run
from tests.support.product import Commits, FileBlobs
from tests.support.small_runs import FEDBUFF, MODES, SLOW, SYNC, small
from tests.support.sweeps import Sweep
from tests.support.toys import paint


class Turns:
    """A selector that begins with the next client each time it is asked."""

    class Params(Frozen):
        """No parameters."""

    def __init__(self, params: Params) -> None:
        self.turn = 0

    def pick(self, free: Sequence[str], budget: int, random: Random) -> list[str]:
        return [*free[self.turn % max(1, len(free)) :], *free][:budget]

    def observe(self, updates: Mapping[str, object], step: object) -> None:
        """Nothing."""

    def dump(self) -> dict[str, Any]:
        self.turn += 1
        return {"turn": self.turn}

    def load(self, state: Mapping[str, Any]) -> None:
        self.turn = int(state["turn"])


CASES: dict[str, dict[str, Any]] = {
    "server tensors": {
        "method": {
            "name": "tests.support.plugins:Halves",
            "params": {"right": ["flat-0", "flat-1"], "moves": {2: "flat-0", 4: "noisy-0"}},
        },
        "simulate": SLOW,
        "rounds": FEDBUFF,
    },
    "selector": {
        "selector": {"name": "tests.runs.test_reload:Turns"},
        "rounds": {**SYNC, "versions": 4, "in_flight": 2, "quorum": 2, "floor": 2},
    },
}


@pytest.mark.parametrize("case", CASES)
def test_killed_and_gone_on_a_run_has_all_that_it_had(tmp_path: Path, case: str, sweep: Sweep) -> None:
    made = small(paint(tmp_path / "images", per_class=4), **CASES[case])
    assert_survives_crashes(made, tmp_path, sweep, 6)


def _gone(state: Path) -> None:
    shutil.rmtree(state)


def _emptied(state: Path) -> None:
    (state / "r.stream").write_bytes(b"")


def _older(state: Path) -> None:
    """As a power cut may leave it: an early part of it."""
    entry = {"id": "1", "at": 1.0, "author": "decision", "body": "{}"}
    (state / "r.stream").write_text(json.dumps(entry) + "\n")


def _left_on_redis(state: Path) -> None:
    """The run began on the stack, whose stream counts otherwise."""
    shutil.rmtree(state)
    last = max((state.parent / "blobs" / "runs" / "r" / "versions").iterdir())
    last.write_text(json.dumps(json.loads(last.read_text()) | {"cursor": "1763000000000-7"}))


@pytest.mark.parametrize(
    ("mode", "lose"), [("k of n", _gone), ("fedbuff", _emptied), ("refined", _older), ("fedbuff", _left_on_redis)]
)
def test_a_run_whose_stream_is_lost_goes_on_from_its_last_commit_and_ends_the_same(
    tmp_path: Path, mode: str, lose: Callable[[Path], None], sweep: Sweep
) -> None:
    made = small(paint(tmp_path / "images", per_class=4), **MODES[mode])  # type: ignore[arg-type]
    undisturbed, count = counted_run(made, tmp_path / "undisturbed")
    lost, points = 0, sweep(places(count, 8))
    for place, after in points:
        root = tmp_path / str(place)
        with contextlib.suppress(Killed):
            run(made, root, fuse=Fuse(place, after))
        if Commits("r", FileBlobs(root / "blobs")).last() and (root / "state" / "r.stream").exists():
            lose(root / "state")
            lost += 1
        assert facts(run(made, root)) == facts(undisturbed), place
    assert lost >= min(4, len(points) // 2)  # before the first commit there is nothing to lose


def test_updates_beyond_the_memory_are_read_again_and_make_the_same_bytes(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    made = small(paint(tmp_path / "images", per_class=4), **MODES["fedasync"])  # type: ignore[arg-type]
    kept = facts(run(made, tmp_path / "kept"))
    monkeypatch.setattr(admission, "BUDGET", 0)
    assert facts(run(made, tmp_path / "read again")) == kept
