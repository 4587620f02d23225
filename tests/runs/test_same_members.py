"""Masked `logistic` has the same members in every sum, and a site can demand that of any method."""

import json
from dataclasses import replace

import pytest

from quorate.orchestrator.audit.event_rules import History
from quorate.orchestrator.engine.modes.same_members import SameMembers
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.straggler_policy import about_slow_sites
from tests.support.embedded import run
from tests.support.four_sites import FOUR, NARROW, four, images, joint, sites
from tests.support.hospitals import (
    BACKBONE,
    NIGHT_S,
    PENDING,
    REFUSES,
    Trouble,
    assert_sites_survive_crashes,
    wake_seldom,
)
from tests.support.masked_sites import MASKS, demand_masks
from tests.support.product import FileState, KeptResults, plan
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.small_runs import events

__all__ = ["images", "sites"]

ALL, OTHERS = set(FOUR), {"east", "north", "west"}


def logistic(rounds=None, **changes):
    rounds = {"versions": 3, "tolerance": 0, "in_flight": 4, "quorum": 3, "floor": 3} | (rounds or {})
    return joint(method="logistic", secure_aggregation=True, rounds=rounds, **changes)


def averaging(**changes):
    return joint(**{"secure_aggregation": True, "rounds": {"versions": 4}} | changes)


def members(outcome):
    return [{owner for owner, _ in closed.facts["updates"]} for closed in events(outcome.events, "closed")]


def test_every_sum_of_logistic_waits_for_a_slow_site(sites):
    sites.is_scripted = True
    sites.seconds["south"] = 20.0
    outcome = sites.run(logistic())
    assert members(outcome) == [ALL] * 3
    made = plan(logistic())
    assert "waits for the slowest" in about_slow_sites(made.experiment, made.method)


@pytest.mark.parametrize("in_flight", [4, 3])
def test_a_simulation_waits_for_a_slow_owner_too(images, tmp_path, in_flight):
    (trace := tmp_path / "trace.json").write_text(json.dumps({"south-0": 20.0}))
    data = {"params": {"root": str(images)}, "partition": "by_domain"}
    simulate = {"latency": {"name": "trace", "params": {"file": str(trace)}}}
    made = logistic(rounds={"in_flight": in_flight}, sites=None, data=data, simulate=simulate)
    assert list(map(len, members(run(made, tmp_path)))) == [4] * 3


def test_the_others_get_the_current_version_until_a_dead_site_returns(sites):
    sites.troubles, held = [Trouble("south", "train", base=2)], {}

    def watch(event):
        if event.event == "online":
            held.update({site: KeptResults(sites.root / site).current("r") for site in OTHERS})

    outcome = sites.run(logistic(), watch=watch)
    scored = [event for event in events(outcome.events, "evaluated") if event.version == 2]
    assert held == dict.fromkeys(OTHERS, 2) and max(event.at for event in scored) <= 60
    assert members(outcome) == [ALL] * 3 and events(outcome.events, "closed")[-1].at >= NIGHT_S


@pytest.mark.parametrize("standardise", [False, True])
def test_a_method_with_an_opening_round_waits_like_logistic(sites, standardise):
    sites.troubles = [Trouble("south", "train", base=2)]
    outcome = sites.run(averaging(method="fedavg", model={"backbone": BACKBONE, "standardise": standardise}))
    assert members(outcome) == [ALL] * 2 + [ALL if standardise else OTHERS] * 2


def test_finish_ends_the_wait_without_another_sum(sites):
    sites.troubles, state = [Trouble("south", "train", base=2)], FileState(sites.root / "state")
    outcome = sites.run(logistic(), watch=lambda event: event.event == "paused" and state.flag("r", "finish"))
    assert outcome.report.status == "finished" and members(outcome) == [ALL] * 2
    assert all(KeptResults(sites.root / site).has_final("r") for site in OTHERS)


@pytest.mark.parametrize("failure", [None, REFUSES])
def test_a_run_that_loses_a_member_stops_and_can_be_resumed(sites, failure):
    sites.troubles, made = [Trouble("south", "train", base=2, failure=failure)], logistic(pause_s=100)
    report = sites.run(made).report
    assert (report.status, report.version) == ("failed", 2) and "south" in report.reason and "r@2" in report.reason
    assert all(KeptResults(sites.root / site).current("r") == 2 for site in OTHERS if not failure)
    sites.troubles = []
    assert members(sites.run(made, reopen=True)) == [ALL] * 3


@pytest.mark.parametrize("kind", ["describe", "encode", "train"])
@pytest.mark.parametrize(("off_s", "expected"), [(500.0, ALL), (NIGHT_S, OTHERS)])
def test_a_site_that_is_still_off_after_start_s_stays_out(sites, kind, off_s, expected):
    sites.is_scripted = True
    sites.troubles, sites.plugins = [Trouble("south", kind, seconds=off_s)], (SLOW_BACKBONE,)
    outcome = sites.run(made := logistic(model=SLOW_BACKBONE))
    assert members(outcome) == [expected] * 3
    assert 0 <= events(outcome.events, "closed")[0].at - min(off_s, made.start_s) <= made.rounds.deadline_s


@pytest.mark.parametrize("kind", ["describe", "train"])
def test_the_start_waits_longer_if_the_others_miss_the_floor(sites, kind, monkeypatch):
    wake_seldom(monkeypatch)
    sites.is_scripted = True
    sites.troubles = [Trouble("south", kind)]
    assert members(sites.run(logistic(rounds={"floor": 4, "quorum": 4}))) == [ALL] * 3


def test_a_site_that_waits_for_its_owners_approval_is_not_off(sites):
    sites.is_scripted = True
    sites.troubles = [Trouble("south", "describe", seconds=900.0, failure=PENDING)]
    assert members(sites.run(logistic())) == [ALL] * 3


def test_the_wait_for_a_member_survives_crashes(images, tmp_path, sweep):
    def prepare(root):
        return four(root, images, troubles=[Trouble("south", "train", base=1)], is_scripted=True)

    assert_sites_survive_crashes(prepare, logistic(), tmp_path, sweep)


def test_the_audit_finds_a_sum_without_a_member(sites):
    sites.is_scripted = True
    history = History()
    for event in sites.run(logistic()).events:
        fewer = {"updates": event.facts["updates"][1:]} if (event.event, event.version) == ("closed", 2) else {}
        history.add(event.model_copy(update={"facts": event.facts | fewer}))
    assert any("east is not in every masked sum" in violation for violation in history.violations)


@pytest.mark.parametrize("demands", [False, True])
def test_a_demand_makes_an_averaging_method_wait_for_a_dead_site(sites, demands):
    sites.troubles = [Trouble("south", "train", base=1)]
    if demands:
        demand_masks(sites, "east")
    outcome = sites.run(averaging())
    assert members(outcome) == [ALL, *[ALL if demands else OTHERS] * 3]


def test_a_slow_site_still_gets_short_tasks(sites, monkeypatch):
    sites.is_scripted = True
    sites.seconds = dict.fromkeys(OTHERS, 5.0) | {"south": 30.0}
    demand_masks(sites, "east")
    method = NARROW | {"params": NARROW["params"] | {"epochs": 3}}
    outcome = sites.run(averaging(method=method, rounds={"versions": 4, "tolerance": 0}))
    shares = [task.portion.share for site, task in sites.done if (site, task.kind) == ("south", "train")]
    assert members(outcome) == [ALL] * 4 and shares[0] == 1 > max(shares[1:])


@pytest.mark.parametrize("kind", ["describe", "train"])
def test_a_demand_makes_the_start_wait_for_everybody(sites, kind, monkeypatch):
    wake_seldom(monkeypatch)
    sites.is_scripted = True
    sites.troubles = [Trouble("south", kind)]
    demand_masks(sites, "east")
    assert members(sites.run(averaging())) == [ALL] * 4


def test_a_demanding_site_does_not_join_a_run_that_has_begun(sites):
    sites.troubles = [Trouble("south", "describe", seconds=70.0)]
    demand_masks(sites, "south")
    sites.seconds = dict.fromkeys(OTHERS, 10.0)
    outcome = sites.run(averaging())
    assert members(outcome) == [OTHERS] * 4 and "same members" in events(outcome.events, "refused")[0].facts["reason"]


def test_the_key_holder_enforces_the_demand(sites, monkeypatch):
    sites.is_scripted = True
    demand = SameMembers.demand
    monkeypatch.setattr(SameMembers, "demand", lambda *given: replace(demand(*given), members=frozenset()))
    sites.troubles, seen = [Trouble("south", "train", base=1)], []
    demand_masks(sites, "east")
    with pytest.raises(AssertionError, match="south is not in every masked sum"):  # the audit
        sites.run(averaging(), watch=seen.append)
    assert sum("a sum needs 4" in event.facts["reason"] for event in events(seen, "warned")) == 3


def test_the_site_sends_nothing_to_a_run_that_ignores_its_demand(sites, monkeypatch):
    monkeypatch.setattr(Plan, "among", lambda self, _: self)
    demand_masks(sites, "south")
    assert members(sites.run(averaging())) == [OTHERS] * 4


def test_a_demand_ends_the_sampling_of_a_private_run_and_keeps_its_budget(sites):
    demand_masks(sites, "south")
    rounds = {"versions": 4, "in_flight": 3, "quorum": 3, "floor": 3}
    report = (
        outcome := sites.run(averaging(privacy={"epsilon": 3, "unit": "client", "participations": 2}, rounds=rounds))
    ).report
    assert members(outcome) == [ALL] * 2 and report.status == "finished"
    assert report.privacy.participations == 2 and report.privacy.epsilon <= 3


def test_a_demanding_site_refuses_a_run_without_masks(sites):
    sites.settings = {"south": {"policy": MASKS}}
    assert members(sites.run(averaging(secure_aggregation=None))) == [OTHERS] * 4
