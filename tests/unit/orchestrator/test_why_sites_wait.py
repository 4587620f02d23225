"""What the product says when masks make sites wait for each other."""

import pytest

from quorate.orchestrator.experiment.preflight import floor_warnings
from quorate.orchestrator.experiment.straggler_policy import about_slow_sites
from quorate.protection.choice import protection_label
from tests.support.hospitals import BACKBONE
from tests.support.product import plan, read

NO_RUNNING_SUM = {"secure_aggregation": {"running_sum": False}}
CURE = "In a new run with secure_aggregation.running_sum: true and four or more sites, the others go on."


@pytest.mark.parametrize(
    ("sites", "changes", "ending"),
    [
        ("abc", {}, "update; a fourth site lifts this, but the sums single out a newcomer."),
        ("abcd", {}, "latest model stays in the mean. If a site misses a masked sum, its updates can be estimated."),
        ("abcd", {"rounds": {"floor": 4}}, "because the quorum needs every owner."),
        ("abc", {"method": "logistic"}, "wait too, because every masked sum of this run needs the same owners."),
        ("abc", NO_RUNNING_SUM, f"update. {CURE}"),
        ("abcd", NO_RUNNING_SUM, f"needs a share of every owner. {CURE}"),
        ("abc", {"method": "zoopfl"}, "wait too, because the masked sum needs a share of every owner."),
    ],
)
def test_the_reason_and_the_cure_fit_the_run(sites, changes, ending):
    masked = {"model": BACKBONE, "method": "fedclip", "secure_aggregation": True}
    made = plan(read(masked | {"sites": list(sites)} | changes, "r", {}))
    said = about_slow_sites(made.experiment, made.method)
    assert said.endswith(ending) and ("sum of two" in said) == (len(sites) == 3)
    assert len(sites) > 3 or not list(floor_warnings(made))


@pytest.mark.parametrize(
    ("changes", "facts"),
    [
        ({}, ("Each round waits", "same owners", "pauses", "fedclip")),
        ({"rounds": {"restart": True}}, ("Each round waits", "same owners")),
        ({"method": "fedclip"}, ("start waits", "hardly hide", "others go on")),
        ({"method": "fedavg", "model": {"backbone": BACKBONE, "standardise": True}}, ("same owners", "standardise")),
        ({"method": "fedclip", "rounds": {"max_staleness": 0}}, ("Each round waits", "higher rounds.max_staleness")),
    ],
)
def test_a_masked_run_says_what_a_late_site_does_to_it(changes, facts):
    masked = {"model": BACKBONE, "method": "logistic", "secure_aggregation": True}
    made = plan(read(masked | {"sites": list("abcd")} | changes, "r", {}))
    said = about_slow_sites(made.experiment, made.method)
    assert all(fact in said for fact in facts), said


def test_the_protection_has_the_floor_the_epsilon_and_its_unit():
    both = {"secure_aggregation": {"max_value": 8}, "rounds": {"floor": 3}, "privacy": {"epsilon": 8.0}}
    labels = map(protection_label, (both, {"privacy": {"epsilon": 3, "unit": "image"}}, {"name": "r"}, {}))
    assert list(labels) == ["masks, floor 3; epsilon 8 per owner", "epsilon 3 per image", "none", ""]
