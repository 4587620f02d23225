"""What a run does when a site refuses it, or waits for its owner's approval."""

from math import inf

import pytest

from quorate.orchestrator.engine.core.start import DOOMED_S
from quorate.orchestrator.launching import launcher
from tests.support.hospitals import (
    PENDING,
    REFUSES,
    Federation,
    Trouble,
    assert_sites_survive_crashes,
    federated,
    painted,
)
from tests.support.small_runs import events


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return painted(tmp_path_factory.mktemp("images"))


@pytest.fixture(scope="module")
def undisturbed(images, tmp_path_factory):
    return Federation(tmp_path_factory.mktemp("undisturbed"), images).run(federated()).report.adapter_sha256


@pytest.mark.parametrize(
    ("kind", "masked"), [("describe", False), ("init", True), ("evaluate", False), ("train", True)]
)
def test_the_others_go_on_at_once(images, tmp_path, kind, masked):
    sites = Federation(tmp_path, images, [Trouble("east", kind, 0, inf, REFUSES)])
    outcome = sites.run(federated({"floor": 2, "versions": 2}, secure_aggregation=masked, use_all_labels=not masked))
    assert (outcome.report.status, outcome.report.virtual_seconds) == ("finished", 0)
    assert [e.facts for e in events(outcome.events, "refused")] == [{"site": "east", "reason": REFUSES["message"]}]
    assert not events(outcome.events, "retried", "resent", "paused", "warned")
    assert [w for w in outcome.report.warnings if "east" in w and REFUSES["message"] in w]
    assert not [task for task in sites.sent if task.base and "east" in task.task_id]


@pytest.mark.parametrize("base", [0, 1], ids=["at the start", "in a round"])
def test_too_few_stop_at_once_and_go_on_when_the_site_agrees(images, tmp_path, monkeypatch, undisturbed, base):
    sites = Federation(tmp_path, images, [Trouble("south", "train" if base else "describe", base, inf, REFUSES)])
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(launcher, "connect", lambda *_: sites.runtime())
    monkeypatch.setattr(launcher, "_check_locally", lambda *_: None)
    report, folder = launcher.launch(federated(), name="r", quiet=True)
    assert (report.status, report.version, report.virtual_seconds) == ("failed", base, 0)
    assert f"south cannot take part: {REFUSES['message']}" in report.reason
    assert sum(task.task_id.startswith((f"v{base}-south", "v0-describe-south")) for task in sites.sent) == 1 + base
    assert launcher.launch(None, name=None, resume="r", quiet=True)[0].status == "failed"
    sites.troubles = ()
    report, again = launcher.launch(federated(), name="r", quiet=True)
    assert (report.status, report.adapter_sha256, again) == ("finished", undisturbed, folder)
    assert '"finished"' in (folder / "report.json").read_text()


def test_a_doomed_run_does_not_wait_for_an_absent_site(images, tmp_path):
    troubles = [Trouble("south", "describe", 0, inf, REFUSES), Trouble("east", "describe")]
    report = Federation(tmp_path, images, troubles).run(federated()).report
    assert (report.status, report.virtual_seconds) == ("failed", DOOMED_S) and REFUSES["message"] in report.reason


def test_a_resumed_run_asks_a_site_that_has_refused_versions_ago(images, tmp_path):
    first, second = Trouble("east", "train", 0, inf, REFUSES), Trouble("south", "train", 2, inf, REFUSES)
    sites, made = Federation(tmp_path, images, [first, second]), federated({"floor": 2})
    assert sites.run(made).report.version == 2
    sites.troubles = [second]
    outcome = sites.run(made, reopen=True)
    assert (outcome.report.status, outcome.report.ledger["east"].accepted) == ("finished", 1)


@pytest.mark.parametrize(("kind", "base"), [("describe", 0), ("train", 1)])
def test_a_run_pauses_for_an_approval_and_says_so_once(images, tmp_path, undisturbed, kind, base):
    sites = Federation(tmp_path, images, [Trouble("south", kind, base, 3600, PENDING)])
    outcome = sites.run(federated())
    assert outcome.report.adapter_sha256 == undisturbed and 3600 <= outcome.report.virtual_seconds <= 3630
    (postponed,) = events(outcome.events, "postponed")
    assert (postponed.facts["site"], postponed.facts["reason"]) == ("south", PENDING["message"])
    (paused,) = events(outcome.events, "paused")
    assert paused.facts["reason"] == f"waiting for south ({PENDING['message']})"
    assert not events(outcome.events, "resent", "retried", "refused") and len(sites.sent) < 25 + 3600 / 25


def test_a_run_that_does_not_need_the_approval_goes_on(images, tmp_path):
    sites = Federation(tmp_path, images, [Trouble("south", "train", 1, inf, PENDING)])
    outcome = sites.run(federated({"floor": 2}))
    assert (outcome.report.status, outcome.report.virtual_seconds) == ("finished", 0)
    assert {e.facts["reason"] for e in events(outcome.events, "lost")} == {PENDING["message"]}


@pytest.mark.parametrize(("failure", "floor"), [(REFUSES, 2), (PENDING, 3)], ids=["refusal", "approval"])
def test_both_survive_crashes(images, tmp_path, sweep, failure, floor):
    def prepare(root):
        return Federation(root, images, [Trouble("south", "train", 0, 100, failure)])

    assert_sites_survive_crashes(prepare, federated({"versions": 2, "floor": floor}), tmp_path, sweep)
