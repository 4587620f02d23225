"""The robust aggregators in whole runs."""

from collections import Counter
from pathlib import Path

import pytest
import torch

from quorate.learning.orchestrator_plugins import KEPT
from quorate.plugin import Tensors
from tests.support.crashes import assert_survives_crashes
from tests.support.embedded import run
from tests.support.product import Commits, FileBlobs
from tests.support.small_runs import SLOW, SYNC, events, small
from tests.support.sweeps import Sweep
from tests.support.toys import paint


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("images"))


MODES = {
    "synchronous": SYNC,
    "k of n": {**SYNC, "quorum": 3, "floor": 3, "grace_s": 0.2, "deadline_s": 30, "max_staleness": 2},
    "buffered": {**SYNC, "quorum": 3, "floor": 3, "refill": "at_arrival", "max_staleness": 5},
}


@pytest.mark.parametrize(
    ("name", "mode"), [("median", "synchronous"), ("centered_clipping", "k of n"), ("centered_clipping", "buffered")]
)
def test_runs_in_every_mode_and_the_centre_belongs_to_the_state(
    images: Path, tmp_path: Path, name: str, mode: str
) -> None:
    outcome = run(small(images, aggregator={"name": name}, rounds=MODES[mode], simulate=SLOW), tmp_path)
    assert outcome.report.version == 3
    commits = Commits("r", FileBlobs(tmp_path / "blobs"))
    last = commits.last()
    assert last is not None
    kept = set(commits.get_model(last.server)) if last.server else set()
    assert kept == ({f"{KEPT}all/centre"} if name == "centered_clipping" else set())


def test_however_few_are_asked_no_round_closes_with_fewer_updates_than_the_rule_needs(
    images: Path, tmp_path: Path
) -> None:
    # A quarter of four clients is one, and a median that bears one hostile update needs three: two are asked besides.
    asked = {"selector": {"name": "adafl", "params": {"start": 0.25, "end": 0.25}}}
    outcome = run(small(images, aggregator={"name": "median"}, rounds={**SYNC, "floor": 3}, **asked), tmp_path)
    assert (outcome.report.status, outcome.report.reason) == ("finished", "")
    assert [e.facts["counted"] for e in events(outcome.events, "closed")] == [3, 3, 3]


def test_two_updates_of_one_owner_are_not_two_owners(images: Path, tmp_path: Path) -> None:
    # With a long grace late updates come beside newer ones of the same owners: in these seeds, in 3 to 4 versions.
    slow = {"latency": {"name": "lognormal", "params": {"median_s": 2, "sigma": 1.2}}}
    rounds = {**SYNC, "versions": 12, "floor": 3, "deadline_s": 3, "grace_s": 3, "max_staleness": 5, "retries": 50}
    rounds |= {"task_s": 3}  # an owner is asked again while its answer is still on the way
    rounds |= {"keep_latest": False, "min_updates": 0}  # a version has only its own updates, and discounts late ones
    for seed in (3, 4):
        made = small(images, aggregator={"name": "median"}, rounds=rounds, simulate=slow, seed=seed)
        outcome = run(made, tmp_path / str(seed))
        assert outcome.report.status == "finished"
        closed = events(outcome.events, "closed")
        owners = [[c for c, _ in e.facts["updates"]] for e in closed]
        assert any(len(set(o)) < len(o) for o in owners) and all(len(set(o)) >= 3 for o in owners)
        # Of each owner the newest enters the ledger, and nothing else; who was replaced is among what was wasted.
        weighs = {(e.client, e.facts["base"]): e.facts["weight"] for e in outcome.events if "weight" in e.facts}
        entered, replaced = Counter[str](), 0
        for e in closed:
            newest = {c: max(b for other, b in e.facts["updates"] if other == c) for c, _ in e.facts["updates"]}
            lags = {c: e.version - 1 - base for c, base in newest.items()}
            entered.update({c: weighs[c, base] / (1 + lags[c]) ** 0.5 for c, base in newest.items()})
            older = sorted((c, b) for c, b in e.facts["updates"] if newest[c] != b)
            assert sorted(map(tuple, e.facts.get("replaced", []))) == older
            replaced += len(older)
        ledger = outcome.report.ledger
        assert {c: share.weight for c, share in ledger.items()} == pytest.approx(dict(entered))
        asked = sum(share.asked for share in ledger.values())
        counted = sum(len(o) for o in owners) - replaced
        assert outcome.report.wasted_share == pytest.approx((asked - counted) / asked)


def test_a_round_that_cannot_get_what_the_rule_needs_fails_as_one_below_its_floor(images: Path, tmp_path: Path) -> None:
    away = {"presence": {"name": "sessions", "params": {"goes": {"flat-0": 0.0, "flat-1": 0.0}}}}  # two are left
    made = small(images, aggregator={"name": "median"}, rounds={**SYNC, "floor": 3}, simulate=away)
    report = run(made, tmp_path).report
    assert report.status == "failed" and "got 2 updates, at least 3 are needed" in report.reason


def test_each_group_has_a_centre_of_its_own_which_stays_while_another_closes(images: Path, tmp_path: Path) -> None:
    method = {"name": "tests.support.plugins:Halves", "params": {"right": ["noisy-0", "noisy-1"]}}
    kept: list[Tensors] = []
    for versions in (4, 5):  # the same run, and one version more
        rounds = {**SYNC, "versions": versions}
        made = small(images, method=method, aggregator={"name": "centered_clipping"}, rounds=rounds)
        outcome = run(made, tmp_path / str(versions))
        commits = Commits("r", FileBlobs(tmp_path / str(versions) / "blobs"))
        last = commits.last()
        assert last is not None and last.server is not None
        kept.append({k: t for k, t in commits.get_model(last.server).items() if k.startswith(KEPT)})
    assert set(kept[0]) == set(kept[1]) == {f"{KEPT}left/centre", f"{KEPT}right/centre"}
    closed = events(outcome.events, "closed")[-1].facts["group"]
    assert [k for k in kept[0] if not torch.equal(kept[0][k], kept[1][k])] == [f"{KEPT}{closed}/centre"]


def test_killed_anywhere_the_centre_and_the_momenta_are_the_same(images: Path, tmp_path: Path, sweep: Sweep) -> None:
    parts = {"aggregator": {"name": "centered_clipping"}, "transforms": [{"name": "momentum"}]}
    made = small(images, **parts, rounds=MODES["buffered"], simulate=SLOW)
    assert_survives_crashes(made, tmp_path, sweep, 8)


def test_a_client_that_sends_a_blow_does_not_spoil_the_version(images: Path, tmp_path: Path) -> None:
    method = {"name": "tests.support.plugins:Blow", "params": {"client": "flat-0", "times": -50.0}}
    accuracy = {}
    for name in ("mean", "median", "geometric_median", "trimmed_mean"):
        made = small(images, method=method, aggregator={"name": name}, rounds={**SYNC, "versions": 4})
        accuracy[name] = run(made, tmp_path / name).report.accuracy.mean
    assert all(accuracy[name] > accuracy["mean"] for name in accuracy if name != "mean"), accuracy
