"""A run gets more sites than it began with."""

import pytest

from quorate import ConfigError
from tests.support.hospitals import (
    BACKBONE,
    JOINT_ONLY,
    SITES,
    Federation,
    assert_sites_survive_crashes,
    joint_only,
    painted,
    scripted,
)
from tests.support.product import read
from tests.support.small_runs import events

FOUR = (*SITES, "west")
ALL_VERSIONS = {"rounds": {"tolerance": None, "keep_sums": True}}


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    return painted(tmp_path_factory.mktemp("images"))


def recommended(sites, versions=4, **changes):
    """`logistic` with the counts that follow from the number of sites."""
    document = {"sites": sites, "model": BACKBONE, "method": "logistic", "evaluate": JOINT_ONLY | {"every": 0}}
    return read(document | changes, "r", {"rounds": {"versions": versions}})


def test_logistic_learns_from_a_site_that_joins(images, tmp_path):
    sites = scripted(tmp_path / "grown", images)
    sites.stop_at(recommended(SITES, 30, **ALL_VERSIONS), 2)
    outcome = sites.run(recommended(FOUR, 30, **ALL_VERSIONS))
    assert [(e.event, e.version) for e in events(outcome.events, "invited", "joined")] == [
        ("invited", 2),
        ("joined", 2),
    ]
    assert outcome.report.ledger["west"].accepted == 28 and outcome.report.accuracy.final["west"] is not None
    from_start = scripted(tmp_path / "whole", images).run(recommended(FOUR, 30, **ALL_VERSIONS))
    found, expected = (o.tensors["all"]["solver.candidates"] for o in (outcome, from_start))
    assert (found - expected).norm() < 0.02 * expected.norm(), "both approach the regression on all images"


def test_a_finished_run_needs_more_versions_for_it(images, tmp_path):
    sites = Federation(tmp_path, images)
    keys = {"rounds": {"keep_sums": True}}
    sites.run(recommended(SITES, 1, **keys))
    with pytest.raises(ConfigError, match=r"has finished \(raise rounds.versions too"):
        sites.run(recommended(FOUR, 1, **keys))
    assert sites.run(recommended(FOUR, 2, **keys)).report.ledger["west"].accepted == 1


def test_masks_say_what_they_do_not_allow(images, tmp_path):
    sites = scripted(tmp_path / "logistic", images)
    sites.stop_at(recommended(SITES, secure_aggregation=True), 1)
    with pytest.raises(ConfigError, match="west cannot join run r: with masks, logistic takes no site after version 1"):
        sites.run(recommended(FOUR, secure_aggregation=True))
    sites, masked = scripted(tmp_path / "fedavg", images), {"method": "fedavg", "secure_aggregation": True}
    sites.stop_at(joint_only(**masked), 1)
    with pytest.raises(ConfigError, match=r"rests on rounds.floor \(keep it at 3\)"):
        sites.run(joint_only({"in_flight": 4, "quorum": 4, "floor": 4}, sites=FOUR, **masked))
    assert (
        sites.run(joint_only({"in_flight": 4, "quorum": 4}, sites=FOUR, **masked)).report.ledger["west"].accepted == 2
    )


def test_a_site_cannot_be_replaced(images, tmp_path):
    sites = scripted(tmp_path, images)
    sites.stop_at(recommended(SITES), 1)
    with pytest.raises(ConfigError, match=r"exists with another experiment, which differs in sites \("):
        sites.run(recommended(FOUR[1:]))


def test_a_site_with_another_class_is_told_so(tmp_path):
    images = painted(tmp_path / "images")
    (images / "west" / "amber").rename(images / "west" / "yellow")
    sites = Federation(tmp_path, images)
    sites.stop_at(recommended(SITES), 1)
    outcome = sites.run(recommended(FOUR))
    (refused,) = events(outcome.events, "refused")
    assert "the run has no class 'yellow'" in refused.facts["reason"] and outcome.report.status == "finished"


def test_an_invitation_survives_crashes(images, tmp_path, sweep):
    def prepare(root):
        sites = scripted(root, images)
        sites.stop_at(recommended(SITES, 3), 1)
        return sites

    assert_sites_survive_crashes(prepare, recommended(FOUR, 3), tmp_path, sweep)
