"""With a running sum, masked rounds go on beside a slow site, and keep its latest model. In virtual time."""

import shutil
from math import inf

import pytest

from quorate import ConfigError
from quorate.orchestrator.audit.event_rules import History
from quorate.protection.choice import protection_of
from quorate.protection.steps import share
from tests.support.four_sites import FOUR, GOALS, IMAGES, NARROW, four, images, joint, sites
from tests.support.hospitals import SITES, Trouble, assert_sites_survive_crashes
from tests.support.product import plan
from tests.support.small_runs import events

__all__ = ["images", "sites"]

ROUNDS = {"versions": 9, "min_updates": 1}
SLOW = {"south": 25}


def masked(**changes):
    return joint(**{"rounds": ROUNDS, "secure_aggregation": True} | changes)


def closings(outcome, fact):
    return [e.facts.get(fact) for e in events(outcome.events, "closed")]


def weighted_mean(values):
    return sum(IMAGES[name] * value for name, value in values.items()) / sum(IMAGES[name] for name in values)


def test_each_version_is_the_weighted_mean_of_the_latest_models(sites):
    sites.seconds = dict(SLOW)
    outcome = sites.run(masked(rounds=ROUNDS | {"min_updates": 3}))
    x, models, bases_of_south = [0.0], {}, {1: 0, 8: 1, 9: 8}
    for version in range(1, 10):
        models |= {name: (x[-1] + GOALS[name]) / 2 for name in FOUR if name != "south"}
        if version in bases_of_south:
            models["south"] = (x[bases_of_south[version]] + GOALS["south"]) / 2
        x.append(weighted_mean(models))
    assert float(outcome.tensors["all"]["x"]) == pytest.approx(x[-1], abs=1e-4)
    assert closings(outcome, "counted") == [4, 3, 3, 3, 3, 3, 3, 4, 4]
    assert not events(outcome.events, "lost", "rejected")


@pytest.mark.parametrize("weight", ["images", "uniform"])
def test_masks_change_the_model_only_by_rounding(weight, images, tmp_path):
    changes = {"method": {"name": "fedavg", "params": {"weight": weight}}, "rounds": {"versions": 2}}
    plain = four(tmp_path / "plain", images).run(joint(**changes)).tensors["all"]
    hidden = four(tmp_path / "masked", images).run(masked(**changes)).tensors["all"]
    assert max(float((plain[name] - hidden[name]).abs().max()) for name in plain) < 1e-4


def test_three_sites_wait_for_each_other(sites):
    sites.is_scripted = True
    sites.seconds = dict(SLOW)
    assert closings(sites.run(masked(sites=SITES, rounds={"versions": 3, "min_updates": 1})), "counted") == [3] * 3


def test_the_share_of_a_dead_site_leaves_by_a_restart(sites):
    sites.is_scripted = True
    sites.seconds = {name: 3 for name in FOUR if name != "south"}
    sites.troubles = [Trouble("south", "train", 1, inf)]
    outcome = sites.run(masked(rounds=ROUNDS | {"versions": 14}))
    others = {name: goal for name, goal in GOALS.items() if name != "south"}
    assert closings(outcome, "restarts").count(True) == 1
    assert float(outcome.tensors["all"]["x"]) == pytest.approx(weighted_mean(others), abs=0.01)


def test_a_site_that_loses_its_share_goes_on(sites):
    def lose(event):
        if (event.event, event.version) == ("committed", 1):
            shutil.rmtree(sites.root / "south" / "r")

    outcome = sites.run(masked(sites=SITES, rounds={"versions": 4}), watch=lose)
    assert closings(outcome, "restarts") == [False, True, False, False]
    assert closings(outcome, "stand_ins") == [[], ["south"], [], []]
    assert not events(outcome.events, "lost", "rejected")


def test_a_sum_with_wrong_stamps_is_not_used(sites, monkeypatch):
    sites.is_scripted = True
    monkeypatch.setattr(share, "stamp", lambda base: 7 if base == 1 else base + 1)
    outcome = sites.run(masked(rounds={"versions": 3}))
    assert "version 2 keeps the previous model" in events(outcome.events, "warned")[-1].facts["reason"]
    assert float(outcome.tensors["all"]["x"]) == pytest.approx(0.75 * weighted_mean(GOALS), abs=1e-4)


def test_the_audit_checks_the_sums(sites):
    sites.is_scripted = True
    sites.seconds = dict(SLOW)
    journal = sites.run(masked(method=NARROW, rounds={"versions": 3, "min_updates": 1})).events
    second = events(journal, "closed")[1]

    def violations(**facts):
        history = History()
        for event in journal:
            history.add(event.model_copy(update={"facts": event.facts | facts}) if event is second else event)
        return " ".join(history.violations)

    assert violations() == ""
    assert "does not hold the latest update" in violations(stamps=second.facts["stamps"] + 1)
    assert "does not hold the latest update" in violations(stand_ins=[])
    assert "replaces a share that is not in the running sum" in violations(restarts=True)
    assert "constants of an owner are in a second sum" in violations(constants=True)
    assert "a masked sum has 2 updates" in violations(updates=second.facts["updates"][:2])


def test_a_crash_neither_loses_a_share_nor_counts_it_twice(images, tmp_path, sweep):
    experiment = masked(method=NARROW, rounds={"versions": 4, "min_updates": 2})
    assert_sites_survive_crashes(lambda root: four(root, images, seconds=dict(SLOW)), experiment, tmp_path, sweep)


@pytest.mark.parametrize(("masks", "floor", "goes_on"), [(True, 3, True), ({"running_sum": False}, 4, False)])
def test_masks_have_a_running_sum_unless_it_is_turned_off(masks, floor, goes_on):
    experiment = masked(secure_aggregation=masks)
    assert (experiment.rounds.floor, experiment.rounds.keep_latest) == (floor, goes_on)
    assert protection_of(experiment).limits.keeps_shares == goes_on


@pytest.mark.parametrize("changes", [{"method": "logistic"}, {"privacy": {"epsilon": 3, "unit": "client"}}])
def test_a_running_sum_is_off_or_refused_where_it_cannot_work(changes):
    assert not protection_of(masked(**changes)).limits.keeps_shares
    with pytest.raises(ConfigError, match=r"leave out secure_aggregation\.running_sum"):
        plan(masked(secure_aggregation={"running_sum": True}, **changes))


def test_owners_that_take_turns_get_a_warning_and_a_new_sum_in_each_round(sites):
    sites.is_scripted = True
    outcome = sites.run(masked(rounds={"versions": 2, "in_flight": 3}))
    assert closings(outcome, "restarts") == [True, True] and "rounds.in_flight: 4" in outcome.report.warnings[0]
