"""`logistic` in whole runs: each change counts once, with late answers, crashes and masks."""

from collections import Counter

import pytest
import torch

from quorate import ConfigError
from tests.support.crashes import counted_run, places, resumed
from tests.support.embedded import run, stopped
from tests.support.product import Commits, FileBlobs, plan, read
from tests.support.small_runs import SYNC, events, small
from tests.support.toys import paint

UNEVEN = {"latency": {"name": "lognormal", "params": {"sigma": 0.2, "jitter": 1}}}
AT_QUORUM = {"versions": 12, "quorum": 3, "floor": 2, "max_staleness": 4, "staleness": "constant"}
IMPATIENT = AT_QUORUM | {"min_updates": 0, "tolerance": None}
"""The run makes all its versions, and waits for nobody at its end."""


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return paint(tmp_path_factory.mktemp("images"))


def logistic(images, rounds, **changes):
    return small(images, method={"name": "logistic"}, rounds=SYNC | rounds, evaluate={"every": 0}, **changes)


def assert_sums_match_clients(root, clients=4):
    """The last element of each row z is 1, so the last column of Z^T T is the sum of all targets."""
    commits = Commits("r", FileBlobs(root / "blobs"))
    last = commits.last()
    sums, kept = commits.get_server(last), [commits.get_model(ref) for ref in last.private.values()]
    targets = torch.cat([state["targets"] for state in kept]).double()
    assert (len(kept), float(sums["gram"][-1])) == (clients, pytest.approx(len(targets)))
    torch.testing.assert_close(sums["products"][..., -1], targets.sum(dim=0).T, atol=1e-3, rtol=0)
    torch.testing.assert_close(sums["scores"], sum(state["scores"].double() for state in kept), atol=1e-3, rtol=0)


@pytest.mark.parametrize("masked", [False, True])
def test_late_answers_count_and_a_change_that_is_sent_twice_counts_once(images, tmp_path, masked):
    rounds = IMPATIENT | {"versions": 20, "deadline_s": 1.5, "task_s": 1.5, "retries": 20}
    outcome = run(logistic(images, rounds, simulate=UNEVEN, secure_aggregation=masked), tmp_path)
    assert outcome.report.status == "finished" and bool(events(outcome.events, "late")) != masked
    refusal = "counted" if masked else "has made this change"  # masked rounds wait, so both answers have one base
    assert any(refusal in str(e.facts) for e in events(outcome.events, "rejected"))
    assert_sums_match_clients(tmp_path)


def test_versions_share_the_stored_constants_until_another_owner_adds_its_own(images, tmp_path):
    run(logistic(images, {"versions": 6, "in_flight": 2, "quorum": 2, "floor": 2}), tmp_path)
    commits = Commits("r", FileBlobs(tmp_path / "blobs"))
    known, before = set(), None
    for commit in commits.all()[1:]:
        counted = {update.client for update in commit.counted}
        assert (commit.constants == before) == (counted <= known)
        known, before = known | counted, commit.constants
    assert 1 < len({commit.constants for commit in commits.all()[1:]}) < 6
    assert "gram" not in commits.get_model(commit.server)
    assert_sums_match_clients(tmp_path, clients=len(known))


def from_a_file(images, clients_per_domain, **changes):
    partition = {"name": "by_domain", "params": {"clients_per_domain": clients_per_domain}}
    data = {"params": {"root": images}, "partition": partition}
    return read({"data": data, "model": "tests.support.toys:ToyBackbone", "method": "logistic", **changes}, None, {})


def test_by_default_all_clients_are_asked(images, tmp_path):
    run(from_a_file(images, 4, rounds={"versions": 1}), tmp_path)
    assert_sums_match_clients(tmp_path, clients=3 * 4)


def test_by_default_a_much_slower_client_counts(images, tmp_path):
    (tmp_path / "seconds.yaml").write_text("{flat: [1], noisy: [1], striped: [15]}")
    latency = {"name": "trace", "params": {"file": tmp_path / "seconds.yaml"}}
    rounds = {"versions": 8, "in_flight": 3, "quorum": 2, "floor": 1}
    run(from_a_file(images, 1, rounds=rounds, simulate={"latency": latency}), tmp_path)
    assert_sums_match_clients(tmp_path, clients=3)


def test_a_run_warns_of_clients_that_it_has_not_learned_from(images, tmp_path):
    outcome = run(logistic(images, {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2}), tmp_path)
    assert any("and 1 more was counted" in warning for warning in outcome.report.warnings)


def test_only_the_first_update_carries_the_moments(images, tmp_path):
    sizes = {e.version: e.facts["bytes"] for e in events(run(logistic(images, {}), tmp_path).events, "accepted")}
    assert sizes[0] - sizes[1] >= 4 * 17 * 18 // 2


def test_masks_do_not_change_the_candidates(images, tmp_path):
    made = {m: logistic(images, {}, secure_aggregation=m, use_all_labels=False) for m in (False, True)}
    plain, masked = (run(experiment, tmp_path / str(m)) for m, experiment in made.items())
    torch.testing.assert_close(
        masked.tensors["all"]["solver.candidates"], plain.tensors["all"]["solver.candidates"], atol=0.01, rtol=0
    )


def test_with_masks_every_version_waits_for_all(images, tmp_path):
    made = logistic(images, AT_QUORUM | {"versions": 3}, simulate=UNEVEN, secure_aggregation=True)
    assert [e.facts["counted"] for e in events(run(made, tmp_path).events, "closed")] == [4, 4, 4]


def test_with_masks_no_first_update_is_unmasked_after_version_1(images, tmp_path):
    (tmp_path / "trace.yaml").write_text("flat-0: 3.5")
    simulate = {"latency": {"name": "trace", "params": {"file": tmp_path / "trace.yaml"}}}
    made = logistic(images, IMPATIENT | {"retries": 0, "task_s": 2}, simulate=simulate, secure_aggregation=True)
    outcome = run(made, tmp_path)
    (late,) = [e.client for e in events(outcome.events, "rejected") if e.facts["reason"] == "first update"]
    assert outcome.report.ledger[late].asked == 1
    assert any(f"{late} missed version 1" in e.facts["reason"] for e in events(outcome.events, "warned"))
    assert_sums_match_clients(tmp_path, clients=3)


@pytest.mark.parametrize("masked", [False, True])
def test_a_killed_run_ends_in_the_same_bytes(images, tmp_path, masked, sweep):
    made = logistic(images, AT_QUORUM | {"versions": 3}, simulate=UNEVEN, secure_aggregation=masked)
    undisturbed, count = counted_run(made, tmp_path / "whole")
    for place, after in sweep(places(count, 8)):
        outcome = resumed(made, tmp_path / str(place), place, after)
        torch.testing.assert_close(outcome.tensors, undisturbed.tensors, atol=0, rtol=0)


def test_a_client_that_has_lost_its_state_is_not_added_again(images, tmp_path):
    made = logistic(images, {"floor": 3})
    commits, first = stopped(made, tmp_path, 1)
    before, ref = commits.get_server(first), first.private["flat-0"]
    content = commits.blobs.get(ref)
    commits.blobs.delete(ref.key)
    _, second = stopped(made, tmp_path, 2)
    assert torch.equal(commits.get_server(second)["gram"], before["gram"])
    commits.blobs.put(ref.key, content)
    rejected = events(run(made, tmp_path).events, "rejected")
    assert Counter((e.client, e.facts["reason"]) for e in rejected) == {("flat-0", "private state"): 1}
    assert_sums_match_clients(tmp_path)


def test_differential_privacy_is_refused(images):
    with pytest.raises(ConfigError, match="logistic needs exact statistics"):
        plan(logistic(images, {}, privacy={"epsilon": 8, "unit": "client"}))
