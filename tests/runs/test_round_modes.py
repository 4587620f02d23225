"""The rows of docs/reference/rounds.md are values of one protocol. One of four simulated owners is much slower."""

import json

import pytest

from quorate.orchestrator.experiment.straggler_policy import Reason
from quorate.schemas.migrations import experiments
from quorate.schemas.rounds import KEPT_VERSIONS
from tests.support.embedded import run
from tests.support.product import Experiment, plan
from tests.support.small_runs import events, small
from tests.support.toys import paint

SLOW = "flat-0"
OTHERS = {"flat-1", "noisy-0", "noisy-1"}
PAPER = {"min_updates": 0, "keep_latest": False}


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return paint(tmp_path_factory.mktemp("images"), per_class=6)


def beside_slow(images, root, rounds, seconds=4.5, dropout=0.0):
    """The other owners need about a second for a task."""
    root.mkdir(exist_ok=True)
    (root / "trace.json").write_text(json.dumps({SLOW: seconds, "noisy-0": 1.01, "noisy-1": 1.02}))
    simulate = {"latency": {"name": "trace", "params": {"file": root / "trace.json"}}, "dropout": dropout}
    return run(small(images, method={"name": "fedavg"}, rounds=rounds, simulate=simulate), root)


def versions(outcome):
    """For each version, the lag of each owner's update."""
    closings = events(outcome.events, "closed")
    return [{owner: e.version - 1 - base for owner, base in e.facts["updates"]} for e in closings]


@pytest.mark.parametrize("keys", [{"quorum": 4}, {"quorum": 4, **PAPER}, {"max_staleness": 0}])
def test_synchronous_rounds_give_the_same_model_beside_an_owner_that_misses_the_deadline(images, tmp_path, keys):
    slow, healthy = (beside_slow(images, tmp_path / str(s), {"versions": 3, **keys}, seconds=s) for s in (90, 1))
    assert versions(slow) == [dict.fromkeys({SLOW, *OTHERS}, 0)] * 3
    assert slow.report.adapter_sha256 == healthy.report.adapter_sha256


def test_over_selection_takes_only_the_fastest(images, tmp_path):
    rounds = {"versions": 6, "quorum": 3, "floor": 3, "grace_s": 0, "max_staleness": 0, **PAPER}
    assert versions(beside_slow(images, tmp_path, rounds)) == [dict.fromkeys(OTHERS, 0)] * 6


def test_fedbuff_makes_a_version_of_each_buffer_and_discounts_late_updates(images, tmp_path):
    outcome = beside_slow(images, tmp_path, {"versions": 9, "quorum": 2, "floor": 2, "refill": "at_arrival", **PAPER})
    assert {e.facts["counted"] for e in events(outcome.events, "closed")} == {2}
    (late,) = (e for e in events(outcome.events, "late") if e.client == SLOW)
    (weight,) = (e.facts["weights"][SLOW] for e in events(outcome.events, "closed") if SLOW in e.facts["weights"])
    assert late.facts["lag"] > 2 and weight == pytest.approx(late.facts["weight"] / (1 + late.facts["lag"]) ** 0.5)


def test_the_buffer_of_fedbuff_may_be_as_large_as_its_concurrency(images, tmp_path):
    rounds = {"versions": 4, "in_flight": 2, "quorum": 2, "floor": 2, "refill": "at_arrival", **PAPER}
    outcome = beside_slow(images, tmp_path, rounds)
    assert {e.facts["counted"] for e in events(outcome.events, "closed")} == {2}


def test_fedasync_makes_a_version_of_each_update(images, tmp_path):
    rounds = {
        "versions": 14,
        "quorum": 1,
        "floor": 1,
        "refill": "at_arrival",
        "apply": "mix",
        "server_lr": 0.6,
        **PAPER,
    }
    made = versions(beside_slow(images, tmp_path, rounds))
    assert {len(version) for version in made} == {1} and {SLOW: 12} in made


def test_by_default_the_others_go_on_and_a_late_update_counts_however_late_it_is(images, tmp_path):
    outcome = beside_slow(images, tmp_path, {"versions": 12, "grace_s": 0, "min_updates": 1}, seconds=9.5)
    assert [version[SLOW] for version in versions(outcome) if SLOW in version] == [9]
    assert outcome.report.virtual_seconds < 13


@pytest.mark.parametrize("limit", [{}, {"max_staleness": 1}])
def test_the_last_rounds_wait_for_an_owner_that_lacks_its_updates(images, tmp_path, limit):
    outcome = beside_slow(images, tmp_path, {"versions": 10, "grace_s": 0, "min_updates": 2, **limit}, seconds=50)
    assert [SLOW in version for version in versions(outcome)] == [False] * 8 + [True] * 2


def test_a_long_run_with_dropouts_keeps_only_a_few_versions(images, tmp_path):
    rounds = {"versions": 30, "grace_s": 0, "deadline_s": 3, "retries": 20, "min_updates": 0}
    outcome = beside_slow(images, tmp_path, rounds, seconds=1, dropout=0.2)
    commit = outcome.commit
    assert len(events(outcome.events, "lost")) > 2 * KEPT_VERSIONS
    assert min(task.base for task in (*commit.open, *commit.expired, *commit.table.values())) > 20
    assert min(commit.rounds["all"].bases) > 20 and min(commit.models) > 20


def test_a_simulated_dropout_is_asked_again_after_a_few_versions(images, tmp_path):
    rounds = {"versions": 16, "quorum": 2, "floor": 1, "grace_s": 0, "min_updates": 0}
    outcome = beside_slow(images, tmp_path, rounds, seconds=1, dropout=0.1)
    assert {e.version - e.facts["base"] for e in events(outcome.events, "lost")} == {KEPT_VERSIONS + 1}


@pytest.mark.parametrize(("keys", "reason"), [({"min_updates": 1}, Reason.QUORUM), ({}, None)])
def test_a_stored_run_that_has_waited_for_every_owner_still_does(keys, reason):
    rounds = {"in_flight": 4, "quorum": 3, "floor": 2, "max_staleness": 0, **keys}
    model = {"backbone": {"name": "tiny"}}
    values = {"defaults": "0.39", "name": "r", "sites": list("abcd"), "model": model, "method": {"name": "licfl"}}
    stored = Experiment.model_validate(experiments.stored(values | {"rounds": rounds}))
    assert stored.rounds.min_updates == keys.get("min_updates", 0)
    assert plan(stored).straggler_policy.why_rounds_wait(4) is reason
