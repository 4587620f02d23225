"""The comparison with other products: what needs no peer."""

import json
import subprocess
import sys
from pathlib import Path

import numpy as np
import pytest

from benchmarks import overview, page
from benchmarks.peers import measurement
from benchmarks.peers.comparison import Row, goals
from benchmarks.peers.processes import descendants, slay
from benchmarks.peers.slow_site import Run, SlowSite, section, summary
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


def slow_site(appfl_s: float) -> SlowSite:
    """`fedclip` ends lowest, at 80 %. `logistic` has 79 % from 7 s on."""
    rounds = measurement.read(page.RESULTS / "peers.json").rounds
    assert rounds
    curves = {
        "APPFL": [(0.1, 0.5), (appfl_s, 0.9)],
        "logistic": [(4, 0.4), (5, 0.85), (6, 0.78), (7, 0.795), (9, 0.9)],
        "fedclip": [(4, 0.4), (20, 0.8)],
    }
    runs = [Run.model_validate({"product": name, "curve": curve}) for name, curve in curves.items()]
    where = rounds.where.model_copy(update={"versions": rounds.where.versions | {"appfl": "1"}})
    return SlowSite(where=where, images="cells", tested=100, slower_by=6, runs=tuple(runs))


def test_an_accuracy_counts_from_the_version_after_which_it_is_never_lost() -> None:
    found = slow_site(1)
    assert found.target == pytest.approx(0.79)
    assert (found.of("logistic")[0].reaches(found.target), found.seconds("logistic")) == (5, 7)
    assert found.of("APPFL")[0].keeps(0.5) == 0.1
    assert found.of("APPFL")[0].keeps(0.95) == found.of("APPFL")[0].reaches(0.95) == float("inf")


@pytest.mark.parametrize(("appfl_s", "winner"), [(4, "APPFL"), (6, "Quorate")])
def test_the_page_names_whoever_wins_with_a_slow_site(appfl_s: float, winner: str) -> None:
    assert all(write(slow_site(appfl_s)).split("**")[1].startswith(winner) for write in (summary, section))


def test_only_the_full_report_has_the_other_release() -> None:
    alone, other = slow_site(1), Run(product="logistic", release="0.1.0", curve=((9, 0.5),))
    beside = alone.model_copy(update={"runs": (*alone.runs, other)})
    assert summary(beside) == summary(alone)
    assert "Quorate 0.1.0" in section(beside)


@pytest.mark.parametrize("is_stored", [False, True])
def test_the_pages_mention_appfl_only_with_a_stored_result(is_stored: bool) -> None:
    results = page._results() | {"race": page.sprint()}
    results["peers"] = results["peers"].model_copy(update={"slow_site": slow_site(1) if is_stored else None})
    for text in (overview.page(results), measurement.section(results["peers"])):
        assert ("FedCompass" in text.partition("Beside other products")[2]) == is_stored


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
