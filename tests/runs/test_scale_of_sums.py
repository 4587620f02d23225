"""The scale of a running sum follows the owners in it, whoever is huge, absent or late. In virtual time."""

from math import inf

import pytest
import torch

from quorate.orchestrator.engine.effects import running_sum
from quorate.workers.execution import description
from tests.support.four_sites import FOUR, GOALS, IMAGES, four, images, joint, sites
from tests.support.hospitals import Trouble
from tests.support.small_runs import events
from tests.support.toys import paint

__all__ = ["images", "sites"]

SMALL = [name for name in FOUR if name != "south"]
GOAL = sum(GOALS[name] for name in SMALL) / len(SMALL)


def masked(**changes):
    return joint(**{"secure_aggregation": True} | changes)


def told(sites, field):
    """What the training tasks of north have said, by version."""
    trained = (task for site, task in sites.done if site == "north" and task.kind == "train")
    return {task.base: getattr(task.protection, field) for task in trained}


def announce(monkeypatch, train):
    """South, the only site of its size, describes so many training images."""
    split_of = description.split_of

    def larger(owner):
        split = split_of(owner)
        return split.model_copy(update={"train": train}) if split.train == IMAGES["south"] else split

    monkeypatch.setattr(description, "split_of", larger)


def test_the_unit_does_not_stay_that_of_a_huge_owner_that_never_answers(sites, monkeypatch):
    announce(monkeypatch, 100_000)
    sites.troubles = [Trouble("south", "train", 0, inf)]
    outcome = sites.run(masked(rounds={"versions": 4, "min_updates": 1}))
    units = told(sites, "weight_unit")
    assert units[0] > 25_000 and set(units.values()) - {units[0]} == {units[1]} and units[1] < 101
    assert float(outcome.tensors["all"]["x"]) == pytest.approx(GOAL * (1 - 0.5**4), abs=1e-3)


def test_the_unit_follows_a_large_owner_that_leaves_and_returns(tmp_path):
    images = paint(paint(tmp_path / "images", domains=SMALL, per_class=3), domains=("south",), per_class=70)
    sites = four(tmp_path, images, seconds=dict.fromkeys(SMALL, 100), troubles=[Trouble("south", "train", 1, 1600)])
    sites.is_scripted = True
    outcome = sites.run(masked(rounds={"versions": 20, "min_updates": 1, "deadline_s": 300}))
    closed, units = events(outcome.events, "closed"), told(sites, "weight_unit")
    (restart,) = [e.version for e in closed if e.facts["restarts"]]
    weights = closed[0].facts["weights"]
    assert {units[0], units[restart - 1]} == {sum(weights.values()) / 4}
    assert units[restart] == units[max(units)] == weights["north"]
    assert "south" in closed[-1].facts["weights"]
    goal = sum(weight * GOALS[name] for name, weight in weights.items()) / sum(weights.values())
    assert float(outcome.tensors["all"]["x"]) == pytest.approx(goal, rel=0.1)


def test_a_share_in_the_old_unit_does_not_enter_the_new_sum(sites, monkeypatch):
    sites.is_scripted = True
    monkeypatch.setattr(running_sum, "first_tensors", lambda *_: {running_sum.UNIT: torch.tensor(1000.0)})
    sites.seconds, sites.troubles = dict.fromkeys(SMALL, 10), [Trouble("south", "train", 0, 75)]
    outcome = sites.run(masked(rounds={"versions": 7, "min_updates": 1, "deadline_s": 50, "max_staleness": 8}))
    rejected = [(e.client, e.facts["base"], e.facts["detail"]) for e in events(outcome.events, "rejected")]
    assert ("south", 0, running_sum.OLD_UNIT.detail) in rejected
    assert "south" in events(outcome.events, "closed")[-1].facts["weights"]


def test_coarse_rounding_gets_a_warning_after_version_0_too(sites, monkeypatch):
    sites.is_scripted = True
    monkeypatch.setattr(running_sum.RunningSum, "_new_unit", lambda *_: {})
    monkeypatch.setattr(running_sum, "first_tensors", lambda *_: {running_sum.UNIT: torch.tensor(1e5)})
    (warned,) = events(sites.run(masked(rounds={"versions": 6})).events, "warned")
    assert warned.version > 0 and "max_value" in warned.facts["reason"]
