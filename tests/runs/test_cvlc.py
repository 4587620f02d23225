"""The codec cvlc in whole runs: in every mode, and killed anywhere."""

from pathlib import Path
from typing import Any

import pytest

from tests.support.crashes import assert_survives_crashes
from tests.support.embedded import run
from tests.support.product import Experiment
from tests.support.small_runs import QUORUM, SLOW, SYNC, events, small
from tests.support.sweeps import Sweep
from tests.support.toys import paint

BUFFERED = {"versions": 8, "in_flight": 4, "quorum": 2, "floor": 1, "refill": "at_arrival", "max_staleness": 6}
MODES: dict[str, dict[str, Any]] = {
    "synchronous": {"rounds": SYNC},
    "k of n": {"rounds": QUORUM, "simulate": {**SLOW, "dropout": 0.1}},
    "buffered": {"rounds": BUFFERED, "simulate": SLOW},
}


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"), per_class=4)


def within(images: Path, mode: str, codec: dict[str, Any] | None = None) -> Experiment:
    return small(images, codec=codec or {"name": "cvlc", "params": {"bits": 4.0, "groups": 3}}, **MODES[mode])


@pytest.mark.parametrize("mode", MODES)
def test_a_run_ends_in_every_mode_and_every_upload_keeps_to_the_budget(images: Path, tmp_path: Path, mode: str) -> None:
    outcome = run(within(images, mode), tmp_path / "cvlc")
    whole = run(within(images, mode, {"name": "raw"}), tmp_path / "raw")
    assert outcome.report.status == "finished" and not events(outcome.events, "rejected")
    sent, raw = ([e.facts["bytes"] for e in events(o.events, "accepted")] for o in (outcome, whole))
    numbers = sum(t.numel() for group in outcome.tensors.values() for t in group.values())
    # 4 of 32 bits per number are 28 fewer; and less than 1,500 bytes more for names, plan and ranges in the file.
    assert max(sent) <= min(raw) - 28 * numbers / 8 + 1500


def test_killed_anywhere_it_ends_as_if_undisturbed(images: Path, tmp_path: Path, sweep: Sweep) -> None:
    made = within(images, "k of n")
    assert_survives_crashes(made, tmp_path, sweep, 8)
