"""User-centric aggregation in whole runs. Half of the owners call the colours otherwise."""

from pathlib import Path

import pytest
import torch

from quorate.learning.methods.user_centric import MIXING, PROBED, mixing
from quorate.schemas.messages import VISITORS
from tests.support.embedded import run
from tests.support.planted_groups import CLIENTS, MODES, SYNC, listed, mean, planted
from tests.support.product import ALL, Commits, FileBlobs
from tests.support.small_runs import events

__all__ = ["listed"]  # a fixture

AUTO = {"name": "user_centric", "params": {"lr": 0.05, "batch": 8, "epochs": 3, "streams": "auto"}}


@pytest.mark.parametrize("mode", MODES)
def test_owners_who_contradict_each_other_do_not_share_a_model(listed: Path, tmp_path: Path, mode: str) -> None:
    outcome = run(planted(listed, method=AUTO, **MODES[mode]), tmp_path)
    assert outcome.report.status == "finished" and mean(outcome) >= 0.9
    made = Commits("r", FileBlobs(tmp_path / "blobs")).all()
    streams = made[-1].assignment
    assert not {streams[c] for c in CLIENTS[:4] if c in streams} & {streams[c] for c in CLIENTS[4:] if c in streams}
    assert VISITORS in outcome.tensors


def test_each_client_is_probed_once_and_the_weights_stay(listed: Path, tmp_path: Path) -> None:
    outcome = run(planted(listed, method=AUTO, rounds={**SYNC, "versions": 5}), tmp_path)
    assert [e.facts["group"] for e in events(outcome.events, "closed")].count(ALL) == 1
    commits = Commits("r", FileBlobs(tmp_path / "blobs"))
    last = commits.all()[-1].server
    assert last is not None
    server = commits.get_model(last)
    again = mixing(torch.stack([server[PROBED + name] for name in CLIENTS]))
    assert torch.allclose(server[MIXING].double(), again, atol=1e-6)
