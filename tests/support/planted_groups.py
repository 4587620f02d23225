"""Runs in which half of the owners label the same images differently."""

from pathlib import Path
from typing import Any

import pytest

from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.experiment import Experiment
from tests.support.small_runs import SLOW
from tests.support.toys import COLOURS, experiment, paint

CLIENTS = tuple(f"owner-{i}" for i in range(8))
TURNED = {"amber": "blue", "blue": "green", "green": "amber"}
"""What the second half of the owners calls the colours."""
SYNC = {"versions": 9, "in_flight": 8, "quorum": 8, "floor": 8, "grace_s": 0, "max_staleness": 0}
MODES: dict[str, dict[str, Any]] = {
    "synchronous": {"rounds": SYNC},
    "k of n": {
        "rounds": {**SYNC, "quorum": 6, "floor": 4, "grace_s": 0.2, "deadline_s": 30, "max_staleness": 2},
        "simulate": {**SLOW, "dropout": 0.1},
    },
    "buffered": {
        "rounds": {**SYNC, "versions": 20, "quorum": 4, "floor": 2, "refill": "at_arrival", "max_staleness": 6},
        "simulate": SLOW,
    },
}


@pytest.fixture(scope="module")
def listed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A CSV of all images and whose they are: every owner has some of each; half of them turn the labels."""
    root = paint(tmp_path_factory.mktemp("images"), domains=("flat",), per_class=64)
    rows = ["path,label,client"]
    for colour in COLOURS:
        for i in range(64):
            label = TURNED[colour] if i % 8 >= 4 else colour
            rows.append(f"flat/{colour}/{i:03}.png,{label},owner-{i % 8}")
    (root / "owners.csv").write_text("\n".join(rows) + "\n")
    return root / "owners.csv"


def planted(listed: Path, name: str = "licfl", **changes: Any) -> Experiment:
    training = {"lr": 0.05, "batch": 8, "epochs": 3}
    method = {"name": name, "params": training | ({"cohorts": 2} if name == "licfl" else {})}
    data = {"name": "csv", "params": {"file": str(listed)}}
    whole = {"method": method, "data": data, "evaluate": {"every": 0, "alone": False}, "sites": None, "seed": 3}
    return experiment(**{**whole, **changes})


def mean(outcome: Outcome) -> float:
    assert outcome.report.accuracy.mean is not None
    return outcome.report.accuracy.mean
