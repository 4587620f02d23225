"""A site that is away for a night pauses a run that needs it, in virtual time."""

from math import inf

import pytest

from quorate import ConfigError
from quorate.orchestrator.engine.core.site_status import ABSENT_S
from quorate.orchestrator.experiment.preflight import floor_warnings
from quorate.orchestrator.run import execute
from quorate.schemas.rounds import SLOW_DEADLINES
from quorate.workers.governance.approvals import experiment_hash
from tests.support.embedded import Killed
from tests.support.hospitals import (
    NIGHT_S,
    Federation,
    Trouble,
    assert_sites_survive_crashes,
    federated,
    joint_only,
    painted,
    scripted,
    wake_seldom,
)
from tests.support.product import BlobUnavailable, plan
from tests.support.small_runs import events
from tests.support.toys import ToyBackbone

TWO_OF_THREE = {"quorum": 2, "floor": 2}
BY_DEADLINE = {"max_staleness": 0}
"""Such a run gives a silent site a whole deadline, and so pauses for its last scores."""


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return painted(tmp_path_factory.mktemp("images"))


@pytest.fixture(scope="module")
def undisturbed(images, tmp_path_factory):
    return scripted(tmp_path_factory.mktemp("undisturbed"), images).run(joint_only()).report


def began(outcome):
    return outcome.commit.began


@pytest.mark.parametrize(("kind", "base"), [("describe", 0), ("train", 0), ("evaluate", 1), ("evaluate", 3)])
def test_a_night_away_changes_neither_model_nor_scores(images, tmp_path, undisturbed, monkeypatch, *, kind, base):
    wake_seldom(monkeypatch)
    sites = scripted(tmp_path, images, [Trouble("south", kind, base)])
    outcome = sites.run(joint_only(BY_DEADLINE if base == 3 else {}))
    report = outcome.report
    assert (report.status, report.adapter_sha256) == ("finished", undisturbed.adapter_sha256)
    assert (report.accuracy, report.ledger, report.best) == (undisturbed.accuracy, undisturbed.ledger, undisturbed.best)
    (paused,) = events(outcome.events, "paused")
    assert paused.facts == {"sites": ["south"], "cause": "absent sites", "reason": "waiting for south (no answer)"}
    assert report.virtual_seconds >= NIGHT_S and not events(outcome.events, "retried", "lost", "unevaluated")
    assert len(sites.done) == 3 + 1 + 3 * 3 + 3 * 4, "describe, init, train and evaluate, each once"
    assert len(sites.sent) - len(sites.done) <= 2, "only tasks whose grants have expired are sent again"


def test_real_workers_take_up_their_tasks_after_a_night(images, tmp_path):
    made = joint_only({"versions": 2})
    expected = Federation(tmp_path / "undisturbed", images).run(made).report
    report = Federation(tmp_path, images, [Trouble("south", "train", 1)]).run(made).report
    assert (report.adapter_sha256, report.accuracy) == (expected.adapter_sha256, expected.accuracy)
    assert report.ledger == expected.ledger and report.virtual_seconds >= NIGHT_S


def test_another_site_makes_version_0_if_the_first_has_left(images, tmp_path, undisturbed):
    outcome = scripted(tmp_path, images, [Trouble("east", "init")]).run(joint_only())
    assert (began(outcome), outcome.report.adapter_sha256) == (2 * ABSENT_S, undisturbed.adapter_sha256)


def test_a_site_that_leaves_while_it_encodes_is_waited_for(images, tmp_path, monkeypatch):
    wake_seldom(monkeypatch)
    monkeypatch.setattr(ToyBackbone, "is_slow", True, raising=False)
    sites = scripted(tmp_path, images, [Trouble("south", "encode")])
    outcome = sites.run(joint_only({"versions": 1}))
    assert began(outcome) >= NIGHT_S and outcome.report.status == "finished"
    assert ("south", "encode") in {(site, task.kind) for site, task in sites.done}


def test_a_pause_spends_no_privacy_budget(images, tmp_path):
    made = joint_only(
        {"max_staleness": 0}, method="fedavg", privacy={"epsilon": 8, "unit": "client", "participations": 3}
    )
    sites = scripted(tmp_path, images, [Trouble("south", "train", 1)])
    report = sites.run(made).report
    assert (report.version, report.privacy.participations) == (3, 3)
    assert sum(task.kind == "train" for _, task in sites.done) == 3 * 3


def test_a_run_that_does_not_need_a_site_finishes_and_leaves_it_the_model(images, tmp_path):
    away = Trouble("south", "train", 1)
    sites = Federation(tmp_path, images, [away])
    outcome = sites.run(federated(TWO_OF_THREE | {"keep_sums": True}))
    assert outcome.report.status == "finished" and not events(outcome.events, "paused")
    morning = sites.runtime()
    morning.bus.clock.wait(away.until)
    morning.stream.read("r", "0", away.until)
    early, answer = [e.body for e in morning.stream.read("r", "0", away.until) if e.author == "manifest"]
    assert all('"v3-evaluate-south"' in body and "accuracy" in body for body in (early, answer))


def test_sites_get_the_last_version_without_a_last_evaluation(images, tmp_path):
    sites = Federation(tmp_path, images)
    outcome = sites.run(joint_only({"versions": 1}, evaluate={"every": 0, "final": False}))
    assert [(task.kind, task.base, task.clients) for _, task in sites.done[-3:]] == [("evaluate", 1, ())] * 3
    assert {e.version for e in events(outcome.events, "evaluated")} == {0}


def test_a_run_with_its_quorum_does_not_wait_all_of_start_s(images, tmp_path):
    outcome = scripted(tmp_path, images, [Trouble("south", "describe")]).run(joint_only(TWO_OF_THREE))
    assert began(outcome) == ABSENT_S and events(outcome.events, "described")[0].facts["missing"] == ["south"]


@pytest.mark.parametrize("pause_s", [0, 3600])
def test_after_pause_s_the_run_fails_and_can_be_resumed_with_a_longer_deadline(images, tmp_path, undisturbed, pause_s):
    sites = scripted(tmp_path, images, [Trouble("south", "train", 1, inf)])
    report = sites.run(joint_only(pause_s=pause_s)).report
    assert (report.status, report.version) == ("failed", 1) and report.reason.endswith("the run can be resumed")
    assert pause_s < report.virtual_seconds <= pause_s + 5 * 60
    sites.troubles = ()
    sites.queues.clear()
    assert sites.run(joint_only(pause_s=pause_s)).report.status == "failed", "only on request"
    with pytest.raises(ConfigError, match="exists with another experiment"):
        sites.run(joint_only({"deadline_s": 30}))
    assert sites.run(joint_only({"deadline_s": 120})).report.adapter_sha256 == undisturbed.adapter_sha256
    assert sites.done[-1][1].deadline_s == SLOW_DEADLINES * 120


def test_a_site_whose_tasks_fail_is_not_absent(images, tmp_path):
    broken = Trouble("south", "train", 1, inf, {"code": "client", "message": "the update is not finite (lower lr)"})
    outcome = scripted(tmp_path, images, [broken]).run(joint_only())
    assert outcome.report.status == "failed" and len(events(outcome.events, "retried")) == 3
    assert "(lower lr)" in outcome.report.reason and "lower rounds.floor" not in outcome.report.reason


def test_a_site_without_its_store_is_absent(images, tmp_path, undisturbed):
    cut_off = Trouble("south", "train", 1, 3600, {"code": "infra", "message": "the store does not answer"})
    outcome = scripted(tmp_path, images, [cut_off]).run(joint_only())
    assert outcome.report.adapter_sha256 == undisturbed.adapter_sha256
    assert len(events(outcome.events, "resent", "postponed", "paused")) == 2 + 1 + 1


def test_a_store_that_takes_no_writes_is_an_outage_and_no_fault_of_the_sites(images, tmp_path, undisturbed):
    full = Trouble("south", "train", 1, inf, {"code": "infra", "message": "PUT answered 500"})
    sites, seen = scripted(tmp_path, images, [full]), []
    runtime = sites.runtime()

    def put(key, data, **options):
        if full.until == inf:
            raise BlobUnavailable("PUT answered 500")
        return runtime.blobs.inner.put(key, data, **options)

    def make_room(event):
        seen.append(event)
        if event.event == "away":
            full.until = 0

    runtime.blobs.put = put
    outcome = execute(plan(joint_only()), runtime, "r", make_room, patience_s=300)
    assert outcome.report.adapter_sha256 == undisturbed.adapter_sha256
    assert len(events(seen, "away")) == 1 and not events(seen, "paused", "postponed", "retried")


def test_a_pause_survives_crashes(images, tmp_path, sweep):
    def prepare(root):
        return scripted(root, images, [Trouble("south", "train", 0)])

    assert_sites_survive_crashes(prepare, joint_only({"versions": 2}), tmp_path, sweep)


@pytest.mark.parametrize(("kind", "base"), [("describe", 0), ("evaluate", 3)])
def test_so_does_one_at_the_start_or_at_the_end(images, tmp_path, undisturbed, kind, base):
    def crash(event):
        if event.event == "paused":
            raise Killed

    sites = scripted(tmp_path, images, [Trouble("south", kind, base, 1000)])
    made = joint_only(BY_DEADLINE if base == 3 else {})
    with pytest.raises(Killed):
        sites.run(made, watch=crash)
    report = sites.run(made).report
    assert (report.adapter_sha256, report.accuracy) == (undisturbed.adapter_sha256, undisturbed.accuracy)


def test_another_pause_s_needs_no_new_approval():
    assert experiment_hash(joint_only(pause_s=5)) == experiment_hash(joint_only())


def test_check_warns_if_the_floor_needs_every_site():
    (warning,) = floor_warnings(plan(joint_only()))
    assert "pauses while one is away" in warning and not list(floor_warnings(plan(joint_only(TWO_OF_THREE))))
