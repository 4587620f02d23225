"""The selector AdaFL in whole runs."""

from collections import Counter
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import pytest

from quorate.learning.pipeline import open_update
from quorate.plugin import Choice
from tests.support.crashes import assert_survives_crashes
from tests.support.embedded import run, stopped
from tests.support.product import ALL, Commits, FileBlobs, load
from tests.support.small_runs import SLOW, SYNC, events, small
from tests.support.sweeps import Sweep
from tests.support.toys import paint

RAW = load("quorate.learning.codecs", Choice(name="raw"))


def known(root: Path) -> Mapping[str, Any]:
    """What the selector knew at the last commit."""
    last = Commits("r", FileBlobs(root / "blobs")).last()
    assert last is not None
    return last.selector


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"), per_class=4)


CHOICE = {"name": "adafl", "params": {"start": 0.25, "end": 1.0, "stages": 4, "over": 8, "alpha": 0.1}}
ROUNDS = {**SYNC, "versions": 8, "floor": 1, "max_staleness": 0, "keep_latest": False, "min_updates": 0}
"""As in the paper, a version is the mean of its own updates, and only the selector decides who takes part."""
K_OF_N: dict[str, Any] = {
    "rounds": {**ROUNDS, "quorum": 2, "grace_s": 0.1, "deadline_s": 30, "max_staleness": 2},
    "simulate": {**SLOW, "dropout": 0.1},
}


def test_with_one_fraction_and_scores_that_never_move_a_run_is_federated_averaging(
    images: Path, tmp_path: Path
) -> None:
    # Four owners of equally many images. Two of four in each round, drawn from the same numbers.
    still = {"name": "adafl", "params": {"start": 0.5, "end": 0.5, "alpha": 1}}
    half = {**ROUNDS, "in_flight": 2, "quorum": 2, "floor": 2}
    ours = run(small(images, selector=still, rounds=ROUNDS), tmp_path / "ours")
    theirs = run(small(images, rounds=half), tmp_path / "theirs")
    assert len(set(known(tmp_path / "ours")["scores"].values())) == 1
    assert ours.report.adapter_sha256 == theirs.report.adapter_sha256
    assert {c: s.asked for c, s in ours.report.ledger.items()} == {c: s.asked for c, s in theirs.report.ledger.items()}


def test_a_run_asks_more_and_more_clients_and_keeps_the_scores_in_its_commits(images: Path, tmp_path: Path) -> None:
    outcome = run(small(images, selector=CHOICE, rounds=ROUNDS), tmp_path)
    asked = Counter(e.version for e in events(outcome.events, "asked"))
    assert [asked[v] for v in range(8)] == [1, 1, 2, 2, 3, 3, 4, 4]
    last = Commits("r", FileBlobs(tmp_path / "blobs")).last()
    assert last is not None and last.selector["merges"] == 8
    assert sum(last.selector["scores"].values()) == pytest.approx(1)
    assert len(set(last.selector["scores"].values())) > 1


def test_the_scores_of_a_run_follow_the_distances_from_its_merged_models(images: Path, tmp_path: Path) -> None:
    made, lags = small(images, selector=CHOICE, codec={"name": "raw"}, **K_OF_N), set()
    stops = {version: stopped(made, tmp_path / str(version), version) for version in (6, 7, 8)}
    for version in (6, 7):
        commits, before = stops[version]
        model = commits.get_model(before.models[version][ALL])
        commits, after = stops[version + 1]
        step = {k: t - model[k] for k, t in commits.get_model(after.models[version + 1][ALL]).items()}
        # The step between two versions, whatever version an update began from; who counted twice counts with the last.
        sent = {a.client: open_update(commits.blobs.get(a.update), RAW)[0] for a in after.counted}
        away = {c: sum(float((u[k] - step[k]).square().sum()) for k in u) ** 0.5 for c, u in sent.items()}
        was, mass = before.selector["scores"], sum(before.selector["scores"][c] for c in sent)
        shares = {c: 0.1 * was[c] + 0.9 * mass * d / sum(away.values()) for c, d in away.items()}
        assert after.selector["scores"] == pytest.approx(was | shares, rel=1e-5)
        lags |= {version - a.base for a in after.counted}
    assert max(lags) > 0, "some were late"


def test_who_is_refused_for_the_length_of_an_update_gains_nothing_by_it(images: Path, tmp_path: Path) -> None:
    method = {"name": "tests.support.plugins:Blow", "params": {"client": "flat-0", "times": 1e4}}
    all_of_them = {"name": "adafl", "params": {"start": 1.0, "end": 1.0, "alpha": 0.1}}
    rounds = {**SYNC, "floor": 3, "max_norm": 100.0}
    outcome = run(small(images, selector=all_of_them, method=method, rounds=rounds), tmp_path)
    assert outcome.report.ledger["flat-0"].rejected == 3
    scores = known(tmp_path)["scores"]
    assert scores["flat-0"] == 0.25 and len(set(scores.values())) == 4


def test_killed_anywhere_the_same_clients_are_asked(images: Path, tmp_path: Path, sweep: Sweep) -> None:
    made = small(images, selector=CHOICE, codec={"name": "fp16"}, **K_OF_N)
    assert_survives_crashes(made, tmp_path, sweep, 8, also=lambda outcome, root: known(root))
