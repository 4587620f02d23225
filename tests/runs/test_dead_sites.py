"""A dead site delays the model by seconds, and keeps its place for one deadline at most. In virtual time."""

from math import inf

import pytest

from quorate.orchestrator.engine.core.site_status import GONE_S, RETURN_S, RETURN_SHARE
from quorate.workers.execution.site import CLAIM_S
from tests.support.four_sites import NARROW, four, images, joint
from tests.support.hospitals import Trouble, assert_sites_survive_crashes
from tests.support.observing import observe, state_at_sites
from tests.support.product import FileState, OpenTask, Stop
from tests.support.small_runs import events
from tests.support.states import set_site

__all__ = ["images"]

DEADLINE_S = 60
IN_TIME_S = RETURN_S - 2
FIXED = {"rounds": {"versions": 7, "min_updates": 3}}
RUNS = {
    "fixed versions": FIXED,
    "logistic": {"method": "logistic"},
    "masked fedclip": {"method": NARROW, "secure_aggregation": True, "rounds": {"tolerance": 0.1, "min_updates": 3}},
}
TIMED = dict.fromkeys(("east", "north", "west"), 2.0)
"""With such tasks, the run notices that south is offline before it reaches the versions that it keeps for south."""


@pytest.fixture
def sites(images, tmp_path):
    return four(tmp_path, images, is_scripted=True)


def away(sites, seconds, changes, kind="train", base=1):
    """The outcome, and all events that a watcher gets."""
    sites.troubles, seen = [Trouble("south", kind, base, seconds)], []
    return sites.run(joint(**changes), watch=seen.append), seen


@pytest.mark.parametrize("name", RUNS)
def test_the_others_deliver_a_model_at_once_and_end_when_it_has_not_returned(name, sites):
    outcome, seen = away(sites, inf, RUNS[name])
    delivered, (finished,) = events(seen, "delivered")[0], events(seen, "finished")
    assert delivered.at < 15 and list(delivered.facts["left_out"]) == ["south"]
    assert finished.at == pytest.approx(RETURN_S, abs=1)
    ending = ("", 7) if name == "fixed versions" else (Stop.SETTLED.words(), delivered.version)
    assert (outcome.report.status, finished.facts["reason"], finished.version) == ("finished", *ending)
    assert [(absent.name, absent.counted) for absent in outcome.report.missing] == [("south", 1)]


@pytest.mark.parametrize("name", RUNS)
def test_a_site_that_returns_in_time_trains_and_is_scored(name, sites):
    sites.is_scripted = name != "masked fedclip"  # a real worker finds its share of the running sum again
    sites.seconds = TIMED if name == "fixed versions" else {}
    outcome, seen = away(sites, IN_TIME_S, RUNS[name])
    report, delivered = outcome.report, events(seen, "delivered")[0]
    assert delivered.at < sites.troubles[0].until and delivered.version < report.version
    assert report.ledger["south"].accepted + report.ledger["south"].late >= joint(**RUNS[name]).rounds.min_updates
    assert "south" in events(seen, "closed")[-1].facts["weights"]
    assert None not in report.accuracy.final.values()


@pytest.mark.parametrize("seconds", [IN_TIME_S, inf])
def test_a_site_that_dies_at_the_scoring_holds_up_only_its_own_score(seconds, sites):
    outcome, seen = away(sites, seconds, {"rounds": {"versions": 2}}, "evaluate", 2)
    assert events(seen, "delivered")[0].at < 15
    assert (outcome.report.accuracy.final["south"] is None) == (seconds == inf)


@pytest.mark.parametrize("task_s", [0, 30, 200])
def test_the_result_of_a_short_run_waits_only_briefly(task_s, sites):
    sites.seconds = dict.fromkeys(("east", "north", "west"), task_s)
    changes = {"rounds": {"versions": 2, "min_updates": 2}}
    sites.troubles, seen = [Trouble("south", "evaluate", 2, inf)], []
    outcome = sites.run(joint(**changes), watch=seen.append)
    began, died, ended = (events(seen, name)[i].at for name, i in (("loaded", 0), ("closed", -1), ("finished", 0)))
    waited_s = min(DEADLINE_S, max(RETURN_S, RETURN_SHARE * (died - began)))
    assert ended - died == pytest.approx(max(waited_s, task_s), abs=1)
    assert outcome.report.status == "finished" and outcome.report.accuracy.final["south"] is None


@pytest.mark.parametrize("seconds", [IN_TIME_S, RETURN_S + 2])
def test_a_site_that_returns_trains_or_finds_the_model_in_its_queue(seconds, sites):
    outcome, _ = away(sites, seconds, FIXED)
    report, is_in_time = outcome.report, seconds < RETURN_S
    # Two versions were left for south, and the round in which it went offline has made one of them.
    assert report.ledger["south"].accepted + report.ledger["south"].late == (2 if is_in_time else 1)
    left = [(task.kind, task.base) for task, _ in sites.queues["south"]]
    assert (("evaluate", report.version) in left) != is_in_time


def test_a_run_of_one_version_waits_for_the_site(sites):
    outcome, _ = away(sites, 30, {"rounds": {"versions": 1}}, base=0)
    assert outcome.report.ledger["south"].accepted == 1


def test_finish_ends_the_hold(sites):
    def finish(event):
        if event.facts.get("reason") == Stop.ON_HOLD.words():
            FileState(sites.root / "state").flag("r", "finish")

    sites.troubles = [Trouble("south", "train", 1, inf)]
    (finished,) = events(sites.run(joint(**FIXED), watch=finish).events, "finished")
    assert finished.facts["reason"] == Stop.ON_REQUEST.words() and finished.at < 15


def test_a_run_on_hold_survives_crashes(images, tmp_path, sweep):
    def prepare(root):
        return four(root, images, troubles=[Trouble("south", "train", 1, IN_TIME_S)], is_scripted=True)

    assert_sites_survive_crashes(prepare, joint(**FIXED, secure_aggregation=True), tmp_path, sweep)


@pytest.mark.parametrize(
    ("age_s", "is_suspect", "offline_at"), [(GONE_S, False, GONE_S), (4, True, 0), (4, False, None)]
)
def test_a_missed_renewal_or_a_lost_worker_makes_a_site_offline(age_s, is_suspect, offline_at, tmp_path):
    store, state = FileState(tmp_path), state_at_sites(joint(**FIXED))
    store.owner = lambda _: ("a worker", CLAIM_S - age_s)
    state.open["t"] = OpenTask(task_id="t", kind="train", base=0, clients=("south",), site="south", asked_at=0)
    set_site(state, "south", signs={"is_suspect": is_suspect})

    def is_offline(now):
        observe(state, store, now)
        return state.signs("south").seems_offline

    assert next(filter(is_offline, range(20)), None) == offline_at


def test_a_site_that_has_its_updates_still_gets_versions_to_catch_up(sites):
    sites.seconds = TIMED
    _, seen = away(sites, IN_TIME_S, {"rounds": {"versions": 12, "min_updates": 4}}, base=4)
    assert all("south" in closed.facts["weights"] for closed in events(seen, "closed")[-4:])


def test_round_1_of_masked_logistic_waits_start_s_for_a_dead_site(sites):
    outcome, seen = away(sites, inf, {"method": "logistic", "secure_aggregation": True, "start_s": 100}, base=0)
    assert events(seen, "closed")[0].at == events(seen, "offline")[0].at + 100
    assert any(warning.startswith("south missed version 1") for warning in outcome.report.warnings)


def test_beside_a_dead_site_a_slow_one_neither_holds_up_all_rounds_nor_loses_work(sites):
    sites.seconds = {"west": 3}  # its three updates come while the run still expects south
    outcome, seen = away(sites, inf, {"rounds": {"versions": 8, "min_updates": 3}})
    assert 2 in [closed.facts["counted"] for closed in events(seen, "closed")]
    assert outcome.report.ledger["west"].lost == 0 and events(seen, "stopped")
