"""The comparison with other products: what needs no peer."""

import json
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from benchmarks.peers.comparison import Row, goals
from benchmarks.peers.processes import descendants, slay
from benchmarks.peers.work import add_one
from tests.support.capabilities import needs_proc


def test_the_ratio_is_taken_to_the_best_peer_of_each_repetition() -> None:
    seconds = {"Quorate": [1.0, 2.0, 3.0], "A": [4.0, 9.0, 6.0], "B": [5.0, 4.0, 9.0]}
    row = Row.of("work", "s", seconds, 0.5)
    assert row.ratio == 0.5  # the median of 1/4, 2/4 and 3/6
    assert row.figures == {"Quorate": 2.0, "A": 6.0, "B": 5.0}
    assert "reached" in goals([row])
    assert "missed" in goals([row.model_copy(update={"ratio": 0.51})])


def test_another_set_up_of_quorate_is_no_peer() -> None:
    seconds = {"Quorate": [1.0], "Quorate with S3": [2.0], "A": [8.0]}
    assert Row.of("work", "s", seconds, 1).ratio == 1 / 8
    assert Row.of("work", "s", seconds, 1, "Quorate with S3").figures == {"Quorate": 2.0, "A": 8.0}


def test_a_client_adds_one_notes_its_task_and_sleeps_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PEERS_FOLDER", str(tmp_path))
    (tmp_path / "order.json").write_text(json.dumps({"round": 2, "client": 1, "seconds": 0}))
    model = np.zeros(3, dtype=np.float32)
    for number, client in [(1, 1), (2, 0), (2, 1)]:
        assert (tmp_path / "order.json").exists()
        assert add_one(model, number, client).tolist() == [1, 1, 1]
    assert not (tmp_path / "order.json").exists()
    notes = [json.loads(line) for line in (tmp_path / "notes.jsonl").read_text().splitlines()]
    assert [(note["round"], note["client"]) for note in notes] == [(1, 1), (2, 0), (2, 1)]


@needs_proc
def test_a_process_is_killed_with_all_that_came_of_it() -> None:
    sleeper = [sys.executable, "-c", "import time; print('up', flush=True); time.sleep(60)"]
    parent = f"import subprocess; subprocess.run({sleeper})"
    with subprocess.Popen([sys.executable, "-c", parent], stdout=subprocess.PIPE) as child:
        assert child.stdout is not None
        child.stdout.readline()
        family = descendants(child.pid)
        assert len(family) == 2
        slay(family)
        assert child.wait() == -9
    assert not descendants(child.pid)
