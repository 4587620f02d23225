"""A run pauses before a first sum that would newly single out a site."""

import contextlib
import shutil
from dataclasses import replace

import pytest

from quorate.api.exposure_forecast import Forecast
from quorate.infra.state_store.state import FileState
from quorate.orchestrator.engine.effects.awaited_clients import show_rounds
from quorate.orchestrator.engine.effects.rounds import RoundEffects
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.monitoring.actions import actions
from quorate.orchestrator.storage import agreements, keys, sum_members
from quorate.schemas.events import facts_of
from quorate.schemas.waiting import COORDINATOR
from tests.support.crashes import NEVER, places
from tests.support.embedded import Fuse, Killed
from tests.support.four_sites import FOUR, NARROW
from tests.support.growing_sites import add_images, grow, logistic, news, replace_images, sites
from tests.support.hospitals import PENDING, REFUSES, Bus, Trouble
from tests.support.slow_encoder import SLOW_BACKBONE
from tests.support.small_runs import events

__all__ = ["sites"]

THREE = ("east", "north", "west")
slow = pytest.mark.slow


def fedclip(**changes):
    return logistic(**{"method": NARROW, "use_all_labels": False} | changes)


METHODS = [logistic, pytest.param(fedclip, marks=slow)]
ABSENCES = [
    pytest.param("describe", None, id="off"),
    pytest.param("describe", REFUSES, id="refuses"),
    pytest.param("train", None, id="dies in round 1", marks=slow),
    pytest.param("train", REFUSES, id="refuses in round 1", marks=slow),
]


def sums(outcome):
    return [tuple(sorted(owner for owner, _ in event.facts["updates"])) for event in events(outcome.events, "closed")]


def objections(outcome):
    return [event for event in events(outcome.events, "paused") if "unagreed" in event.facts]


def agree(sites, *names, run="r"):
    agreements.add(FileState(sites.root / "state"), run, names)


def agreeing(sites, *names):
    """A watcher that agrees once the run has paused for that."""
    return lambda event: event.facts.get("unagreed") and agree(sites, *names)


def has_summed(sites, run="r"):
    return run in {record.run for record in sum_members.read_all(sites.runtime().blobs)}


@pytest.mark.parametrize("made", METHODS)
@pytest.mark.parametrize(("kind", "failure"), ABSENCES)
def test_the_run_says_whom_it_would_expose_and_goes_on_when_the_site_returns(sites, made, kind, failure):
    sites.run(made(), name="first")
    sites.troubles = [Trouble("south", kind, seconds=700.0, failure=failure)]
    outcome = sites.run(made())
    assert sums(outcome) == [FOUR] and not outcome.report.exposures
    assert not outcome.report.refusals and not outcome.report.missing
    (paused,) = objections(outcome)
    assert paused.facts["unagreed"] == ["south"] and paused.at < 100
    assert "singles out south" in paused.facts["reason"] and "run first" in paused.facts["reason"]
    assert failure is None or failure["message"] in paused.facts["reason"]


@pytest.mark.parametrize("kind", ["describe", pytest.param("train", marks=slow)])
def test_the_displays_show_the_limit_and_who_has_to_act(sites, monkeypatch, kind):
    sites.run(logistic(), name="first")
    monkeypatch.setattr(RoundEffects, "_show", lambda self, show: show_rounds(self.context, show.at, None))
    sites.troubles = [Trouble("south", kind, seconds=200.0)]
    waits = []
    sites.run(logistic(), watch=lambda event: event.event == "waiting" and waits.append(facts_of(event)))
    waiting = next(one for one in waits if "quorate agree r south" in one.way_out)
    assert waiting.paused and 900 < waiting.left_s <= 1000 and "singles out south" in waiting.line()
    assert {action.who for action in actions({"r": waiting.troubles})} == {"south", COORDINATOR}


@pytest.mark.parametrize("made", METHODS)
@pytest.mark.parametrize(("kind", "failure"), ABSENCES)
def test_an_agreement_lets_the_run_go_on_at_once(sites, made, kind, failure):
    sites.run(made(), name="first")
    sites.troubles = [Trouble("south", kind, failure=failure)]
    outcome = sites.run(made(), watch=agreeing(sites, "south"))
    assert sums(outcome) == [THREE] and news(outcome) == [("constants", "south")]
    assert events(outcome.events, "closed")[0].at <= objections(outcome)[0].at + 35
    assert list(outcome.report.refusals) == (["south"] if failure else [])


@pytest.mark.parametrize("made", METHODS)
@pytest.mark.parametrize(("kind", "failure"), ABSENCES)
def test_without_an_agreement_the_run_fails_after_its_pause_and_makes_no_sum(sites, made, kind, failure):
    sites.run(made(), name="first")
    sites.troubles = [Trouble("south", kind, failure=failure)]
    agree(sites, "east")
    outcome = sites.run(made(pause_s=200))
    assert outcome.report.status == "failed" and not has_summed(sites)
    assert 200 <= outcome.events[-1].at - objections(outcome)[0].at < 205
    assert "--resume r --agree south" in outcome.report.reason
    agree(sites, "south")
    assert sums(sites.run(made(pause_s=200), reopen=True)) == [THREE]


@slow
@pytest.mark.parametrize(("kind", "failure"), [*ABSENCES, ("describe", PENDING)])
def test_an_agreement_beforehand_needs_no_pause(sites, kind, failure):
    sites.run(logistic(), name="first")
    sites.troubles = [Trouble("south", kind, failure=failure)]
    agree(sites, "south")
    outcome = sites.run(logistic())
    assert sums(outcome) == [THREE] and not objections(outcome) and news(outcome) == [("constants", "south")]


@slow
def test_a_site_that_waits_for_its_owner_gets_its_usual_time_first(sites):
    sites.run(fedclip(), name="first")
    sites.troubles = [Trouble("south", "describe", seconds=300.0, failure=PENDING)]
    assert not objections(sites.run(fedclip(), name="quick"))
    sites.troubles = [Trouble("south", "describe", failure=PENDING)]
    outcome = sites.run(fedclip(), watch=agreeing(sites, "south"))
    assert objections(outcome)[0].at >= 600 and sums(outcome) == [THREE]


@slow
@pytest.mark.parametrize("failure", [None, REFUSES])
def test_a_site_that_is_lost_while_it_encodes_is_waited_for(sites, failure):
    sites.plugins += (SLOW_BACKBONE,)
    sites.run(made := logistic(model=SLOW_BACKBONE), name="first")
    sites.troubles = [Trouble("south", "encode", seconds=1300.0, failure=failure)]
    outcome = sites.run(made)
    assert sums(outcome) == [FOUR] and objections(outcome)


@slow
def test_a_site_whose_description_does_not_fit_is_asked_until_it_does(sites):
    sites.run(
        made := logistic(model={"backbone": logistic().model.backbone.name, "classes": ["blue", "green"]}), name="a"
    )
    add_images(sites, "south", 2, ["red"])
    outcome = sites.run(
        made, watch=lambda event: event.facts.get("unagreed") and shutil.rmtree(sites.images / "south/red")
    )
    assert sums(outcome) == [FOUR] and "red" in objections(outcome)[0].facts["reason"]


@pytest.mark.parametrize(("before", "after"), [(THREE, FOUR), pytest.param(FOUR, THREE, marks=slow)])
def test_a_newcomer_and_a_site_that_has_left_need_an_agreement_before_any_update(sites, before, after):
    sites.run(logistic(sites=before), name="first")
    assert any("quorate agree r south" in note for note in Forecast.read(plan(logistic(sites=after))).notes("r"))
    outcome = sites.run(logistic(sites=after), watch=agreeing(sites, "south"))
    order = [event.event for event in outcome.events]
    assert order.index("paused") < order.index("resumed") < order.index("asked") and sums(outcome) == [after]
    assert not objections(sites.run(logistic(sites=after), name="again")), "it reveals nothing new"


@slow
def test_new_images_pause_the_run_unless_they_hide_each_other(sites):
    sites.run(logistic(), name="first")
    add_images(sites, "south", 5)
    assert objections(sites.run(logistic(pause_s=0), name="alone"))[0].facts["unagreed"] == ["south"]
    grow(sites, THREE, 5)
    outcome = sites.run(logistic())
    assert not objections(outcome) and news(outcome) == [("few_images", *FOUR)]


@slow
def test_an_agreement_for_one_site_does_not_cover_those_whom_its_absence_exposes(sites):
    grow(sites, ["fifth", "sixth"], 10)
    sites.run(logistic(sites=THREE), name="first")
    sites.troubles = [Trouble("south", "train")]
    agree(sites, "south")
    outcome = sites.run(logistic(sites=(*FOUR, "fifth", "sixth"), pause_s=100))
    assert objections(outcome)[0].facts["unagreed"] == ["fifth", "sixth"] and not has_summed(sites)


@slow
def test_a_run_without_masks_does_not_expose_a_site_that_demands_them(sites):
    sites.run(logistic(), name="first")
    sites.settings = {"south": {"policy": {"masks": True}}}
    outcome = sites.run(logistic(secure_aggregation=None, pause_s=50))
    assert outcome.report.status == "failed" and objections(outcome) and not events(outcome.events, "asked")


@slow
def test_a_run_notices_the_first_sum_of_one_beside_it(sites):
    sites.run(logistic(), name="beside")
    blobs = sites.runtime().blobs
    (record,) = sum_members.read_all(blobs)
    shutil.rmtree(sites.root / "blobs")
    sites.troubles = [Trouble("south", "describe", failure=REFUSES)]
    outcome = sites.run(
        logistic(pause_s=50), watch=lambda e: e.event == "accepted" and sum_members.write(blobs, record)
    )
    assert outcome.report.status == "failed" and list(blobs.keys(keys.MEMBERS)) == [
        keys.members("beside", record.began)
    ]


@pytest.mark.parametrize("lists_it", [False, pytest.param(True, marks=slow)])
def test_no_agreement_overrides_a_demand_for_the_same_members(sites, lists_it):
    sites.settings = {"south": {"policy": {"same_members": True}}}
    sites.run(logistic(), name="first")
    sites.troubles = [Trouble("south", "describe", failure=REFUSES)]
    agree(sites, "south")
    report = sites.run(logistic(sites=FOUR if lists_it else THREE, pause_s=50)).report
    assert report.status == "failed" and "same_members" in report.reason and "--agree" not in report.reason
    assert not has_summed(sites)


def first_run_of_all(sites):
    add_images(sites, "east", 5, ["red"])
    return logistic()


def other_images(sites):
    sites.run(logistic(), name="first")
    replace_images(sites, FOUR, 8)
    return logistic()


@pytest.mark.parametrize("prepare", [first_run_of_all, pytest.param(other_images, marks=slow)])
def test_these_runs_go_on_without_a_site_that_refuses(sites, prepare):
    made = prepare(sites)
    sites.troubles = [Trouble("south", "describe", failure=REFUSES)]
    outcome = sites.run(made)
    assert sums(outcome) == [THREE] and not events(outcome.events, "paused")
    assert bool(news(outcome)) == (prepare is not other_images)


@slow
def test_later_rounds_only_warn(sites):
    sites.run(made := fedclip(rounds={"versions": 3, "tolerance": 0}), name="first")
    sites.troubles = [Trouble("south", "train", base=1)]
    outcome = sites.run(made)
    assert sums(outcome)[-1] == THREE and not objections(outcome) and ("missed", "south") in news(outcome)


@slow
@pytest.mark.parametrize(("kind", "failure"), [("describe", REFUSES), ("train", None)])
def test_no_crash_lets_a_run_make_the_sum(sites, tmp_path, sweep, kind, failure):
    sites.run(logistic(), name="first")

    def prepare(root):
        shutil.copytree(tmp_path / "blobs/members", root / "blobs/members")
        return type(sites)(root, sites.images, [Trouble("south", kind, seconds=150.0, failure=failure)])

    fuse = Fuse(NEVER)
    expected = prepare(tmp_path / "whole").run(logistic(), fuse=fuse).report.adapter_sha256
    for place, after in sweep(places(NEVER - fuse.left, 24)):
        federation = prepare(tmp_path / f"{place}-{after}")
        with contextlib.suppress(Killed):
            federation.run(logistic(), fuse=Fuse(place, after))
        outcome = federation.run(logistic())
        assert sums(outcome) == [FOUR] and outcome.report.adapter_sha256 == expected, f"killed at operation {place}"


@slow
def test_new_images_do_not_hide_a_site_that_is_only_absent(sites):
    sites.run(logistic(), name="first")
    grow(sites, THREE, 15)
    sites.troubles = [Trouble("south", "describe", seconds=700.0)]
    outcome = sites.run(logistic())
    assert objections(outcome)[0].facts["unagreed"] == ["south"] and sums(outcome) == [FOUR]


@slow
def test_round_one_waits_for_the_last_owner_of_a_site(sites, monkeypatch):
    sites.partition = {"name": "iid", "params": {"clients": 2}}
    sites.run(fedclip(rounds={"versions": 1, "in_flight": 8, "quorum": 8}), name="first")
    work = Bus._work

    def dying(self, site, task, *more):
        has_trained = any((at, done.run, done.kind) == ("south", "r", "train") for at, done in sites.done)
        if not (site == "south" and has_trained):
            work(self, site, task, *more)

    monkeypatch.setattr(Bus, "_work", dying)
    outcome = sites.run(fedclip(pause_s=50, rounds={"versions": 1, "in_flight": 8, "quorum": 6}))
    assert outcome.report.status == "failed" and "south" in outcome.report.reason and not has_summed(sites)


@slow
def test_the_reason_names_every_site_that_needs_an_agreement(sites):
    sites.run(logistic(), name="first")
    (sites.images / "south").rename(sites.images / "fifth")
    add_images(sites, "east", 1, ["red"])
    (paused,) = objections(sites.run(logistic(sites=(*THREE, "fifth"), pause_s=0)))
    assert paused.facts["unagreed"] == ["east", "fifth", "south"]
    assert all(site in paused.facts["reason"] for site in paused.facts["unagreed"])


@slow
def test_removing_a_site_ends_the_pause_and_is_no_agreement(sites, monkeypatch):
    sites.run(logistic(), name="first")
    sites.troubles = [Trouble("south", "describe")]
    removed = set()
    runtime = sites.runtime
    monkeypatch.setattr(
        sites, "runtime", lambda *fuse: replace(runtime(*fuse), removed_sites=lambda: frozenset(removed))
    )
    outcome = sites.run(logistic(), watch=lambda event: event.facts.get("unagreed") and removed.add("south"))
    assert outcome.report.status == "failed" and "south (removed)" in outcome.report.reason and not has_summed(sites)
    assert outcome.events[-1].at < objections(outcome)[0].at + 10


@slow
def test_new_images_do_not_hide_an_absent_site_that_an_early_run_has_exposed(sites):
    sites.run(logistic(secure_aggregation=None), name="pilot")
    grow(sites, FOUR, 25)
    sites.run(logistic(), name="grown")
    grow(sites, THREE, 25, stem="later")
    sites.troubles = [Trouble("south", "describe", failure=REFUSES)]
    assert objections(sites.run(logistic(pause_s=0)))[0].facts["unagreed"] == ["south"]
