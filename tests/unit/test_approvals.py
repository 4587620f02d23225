"""A revocation stops the site's work for an experiment, or says that it does not."""

from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.reports import site_runs
from quorate.workers.governance.approvals import Approvals, experiment_hash
from tests.support.hospitals import federated
from tests.support.site_federation import command


@pytest.fixture
def approvals(tmp_path, monkeypatch):
    """Those of a site that has approved an experiment with `use_all_labels` and without."""
    monkeypatch.chdir(tmp_path)
    Path("site.yaml").write_text("data: {params: {root: images}}\nprivate: private\npolicy: {approve: true}\n")
    approvals = Approvals(Path("private"))
    for form in map(federated().with_all_labels, (False, True)):
        approvals.request("r", form)
        approvals.approve(experiment_hash(form))
    return approvals


@pytest.mark.parametrize("uses_all", [False, True])
def test_a_revocation_holds_with_all_labels_and_without(approvals, uses_all):
    said = command("approve", experiment_hash(federated().with_all_labels(uses_all)), "--revoke")
    assert "not approved any more" in said.stdout and "--refuse" not in said.stdout
    assert not approvals.covers(federated())


def test_a_site_that_asks_for_no_approval_is_told_that_a_revocation_stops_nothing(approvals):
    Path("site.yaml").write_text("data: {params: {root: images}}\nprivate: private\n")
    assert "to stop that, use --refuse" in command("approve", experiment_hash(federated()), "--revoke").stdout


@pytest.mark.parametrize("uses_all", [False, True])
def test_no_experiment_is_listed_as_waiting_while_the_site_works_for_it(approvals, uses_all):
    approvals.revoke(sha256 := experiment_hash(federated().with_all_labels(uses_all)))
    approvals.approve(sha256)
    said = command("approve").stdout
    assert said.count("waits") == 1 and said.endswith("no experiment waits\n")
    assert ("approved without use_all_labels" in said) != uses_all


def test_the_advice_for_a_damaged_request_leaves_no_decision_that_cannot_be_seen(approvals):
    sha256 = experiment_hash(federated())
    (approvals.folder / f"{sha256}.json").write_text("{")
    advice = str(command("approve").exception)
    assert f"{sha256[:12]}*.approved" in advice and f"{sha256[:12]}*.refused" in advice


@pytest.mark.parametrize("uses_all", [False, True])
def test_no_run_is_shown_as_waiting_once_its_experiment_is_approved_in_the_other_form(approvals, uses_all):
    asked, other = (experiment_hash(federated().with_all_labels(uses)) for uses in (uses_all, not uses_all))
    approvals.revoke(asked)
    refusal = SimpleNamespace(what="refusal", experiment=asked, content={"pending": True}, time=datetime.now(UTC))
    assert site_runs.own_state(Path("private"), "r", [refusal]) == site_runs.WAITS
    approvals.approve(other)
    assert site_runs.own_state(Path("private"), "r", [refusal]) == "approved"


def test_a_run_that_drops_tuning_images_needs_no_second_answer(approvals):
    plain = federated(seed=7)
    approvals.request("tuned", tuned := plain.with_tuning_images(512))
    assert approvals.as_asked(plain) == tuned and approvals.as_asked(federated()) == federated()
    assert approvals.as_asked(plain.with_all_labels(True)) == tuned.with_all_labels(True)
    assert approvals.as_asked(federated(seed=8)) == federated(seed=8)


def test_of_requests_that_differ_only_in_tuning_images_that_of_the_run_counts_and_else_a_refused_one(approvals):
    plain = federated(seed=7)
    a, b = plain.with_tuning_images(512), plain.with_tuning_images(256)
    for run, experiment, decide in (("a", a, approvals.approve), ("b", b, approvals.refuse)):
        approvals.request(run, experiment)
        decide(experiment_hash(experiment))
    (approvals.folder / "damaged.json").write_text("{")
    assert [approvals.as_asked(plain, run) for run in "abc"] == [a, b, b]


def test_the_name_of_a_run_with_two_experiments_approves_neither(approvals):
    approvals.revoke(sha256 := experiment_hash(federated()))
    refusal = command("approve", "r", "--yes").exception
    assert "several experiments" in refusal.message and sha256[:12] in refusal.hint
    assert not approvals.covers(federated())


def test_a_run_that_drops_its_restart_or_ends_sooner_needs_no_second_answer(approvals):
    approvals.request("anew", asked := federated(secure_aggregation=True))
    with_key = asked.model_copy(update={"rounds": asked.rounds.model_copy(update={"restart": True})})
    assert not approvals.covers(with_key)
    approvals.approve(experiment_hash(with_key))
    assert approvals.covers(asked) and approvals.covers(federated({"versions": 1}, secure_aggregation=True))
