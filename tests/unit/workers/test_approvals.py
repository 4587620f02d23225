"""A revocation stops the site's work for an experiment, or says that it does not."""

from datetime import UTC, datetime
from pathlib import Path
from types import SimpleNamespace

import pytest

from quorate.reports import site_runs
from quorate.schemas.disclosure import VISITOR_COUNTS
from quorate.schemas.errors import ApprovalPending
from quorate.schemas.experiment import with_values
from quorate.workers.governance.approvals import Approvals, experiment_hash
from quorate.workers.governance.gate import Gate
from tests.support.hospitals import federated
from tests.support.messages import DESCRIBE_TASK
from tests.support.site_federation import command, site_in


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


def test_use_all_labels_auto_is_approved_as_true(approvals):
    asked = federated(seed=7).model_copy(update={"use_all_labels": "auto"})
    approvals.request("auto", asked)
    approvals.approve(experiment_hash(asked))
    assert approvals.covers(asked)
    assert approvals.is_approved(experiment_hash(asked.with_all_labels(True)))


@pytest.mark.parametrize("inner_blocks", [False, True])
def test_a_model_for_visitors_needs_an_approval_if_the_site_then_sends_more(inner_blocks):
    plain = with_values(federated(), {"model.inner_blocks": inner_blocks, "model.zero_shot_for_visitors": 0.0})
    mixed = with_values(plain, {"model.zero_shot_for_visitors": 0.5})
    sends_the_same = VISITOR_COUNTS.is_sent(plain.model_dump()) == VISITOR_COUNTS.is_sent(mixed.model_dump())
    assert (experiment_hash(plain) == experiment_hash(mixed)) == sends_the_same == inner_blocks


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


def test_only_its_owner_lets_a_site_use_the_split_of_a_stored_run(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    site, asked = site_in(tmp_path), federated().model_copy(update={"legacy": ("split",)})
    gate = Gate(site.data, stream=None)
    gate.begin(DESCRIBE_TASK)
    gate.admit(DESCRIBE_TASK, federated())
    with pytest.raises(ApprovalPending):
        gate.admit(DESCRIBE_TASK, asked)
    said = command("approve", DESCRIBE_TASK.run, "--yes").stdout
    assert "copies of one image on both sides" in " ".join(said.split())
    gate.admit(DESCRIBE_TASK, asked)
