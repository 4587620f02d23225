"""The share of zero-shot in the model for visitors keeps every class."""

import pytest
from pydantic import ValidationError

from quorate.reports import visitors
from quorate.schemas.from_events.visitors import VisitorsChoice
from quorate.schemas.scores._doubt import Confidence, PooledDoubt
from quorate.schemas.scores.visitors import MixCounts
from quorate.schemas.zero_shot_share import ACCURACIES
from quorate.workers.governance.withheld_scores import allowed_part
from tests.support.product import ClientResult, Evaluations, Event, Policy

COMMON = {"images": 100, "main": 90, "mixed": (90, 90, 88, 85)}
HELD_OUT = {0: 0.6, 0.25: 0.7, 0.5: 0.8, 0.75: 0.9}


def choice(rare, release="0.33.0", **experiment):
    experiment["model"] = {"zero_shot_for_visitors": 0.75, "inner_blocks": True}
    facts = [
        ("started", None, {"experiment": experiment, "code_version": release}),
        ("described", None, {"clients": {"north": {}, "south": {}}, "held_out": ["new"], "classes": ["good", "bad"]}),
        ("evaluated", "north", {} if rare is None else {"visitors": {"0": COMMON}}),
        ("evaluated", "south", {"visitors": {"1": rare}} if rare else {}),
        ("evaluated", "new", dict(zip(ACCURACIES, HELD_OUT.values(), strict=True))),
    ]
    known = Evaluations(Event(event=kind, at=0, wall=0, version=1, client=who, facts=own) for kind, who, own in facts)
    return VisitorsChoice(known, 1)


def of_20(*mixed, **more):
    return {"images": 20, "main": 20, "mixed": mixed} | more


@pytest.mark.parametrize(
    ("rare", "share"),
    [
        pytest.param(of_20(20, 20, 18, 16), 0.75, id="kept"),
        pytest.param(of_20(20, 20, 16, 6), 0.5, id="lost at the top"),
        pytest.param(of_20(20, 18, 14, 16), 0.25, id="lost on the way"),
        pytest.param(of_20(2, 5, 9, 14), 0.75, id="zero-shot helps"),
        pytest.param(of_20(4, 4, 3, 3, images=4, main=4), 0.25, id="3 of 4 prove nothing"),
        pytest.param(of_20(20, 20, 20, 20, grouped_pairs=90), 0, id="two patients"),
        pytest.param({}, 0, id="its owner is silent"),
        pytest.param(None, 0, id="no counts at all"),
    ],
)
def test_the_model_and_the_held_out_score_have_the_highest_share_that_keeps_the_rare_class(rare, share):
    chosen = choice(rare)
    assert (chosen.share, chosen.evaluations.at(1).held_out) == (share, {"new": HELD_OUT[share]})
    assert (f"is {share:g}, not 0.75" in str([*visitors.sentences(chosen.for_report())])) == (share < 0.75)


def test_a_class_that_only_the_main_model_finds_is_named():
    (warning,) = visitors.sentences(choice(of_20(5, 5, 5, 5)).for_report())
    assert "bad (5 against 20 of 20)" in warning


def test_exact_counts_never_shape_a_private_model():
    chosen = choice(of_20(20, 20, 20, 20), privacy={"epsilon": 3})
    assert chosen.is_main_model(has_inner_blocks=True) and not chosen.share and not chosen.for_report().classes


def test_a_stored_run_keeps_its_share():
    chosen = choice(None, "0.32.0", privacy={"epsilon": 3})
    assert (chosen.share, chosen.is_main_model(has_inner_blocks=True), chosen.for_report()) == (0.75, False, None)


@pytest.mark.parametrize("wrong", [{"main": 101}, {"mixed": (1, 2)}, {"images": 2**60}])
def test_impossible_counts_are_refused(wrong):
    with pytest.raises(ValidationError):
        MixCounts(**COMMON | wrong)


def test_the_counts_do_not_get_past_a_policy():
    sums = Confidence.total([])
    doubt = PooledDoubt(validation=sums, folds=sums, test=sums)
    result = ClientResult(client="north", visitors={0: COMMON}, doubt=doubt)
    policies = (
        Policy(protection="none"),
        Policy(protection="none", min_count=5),
        Policy(protection="none", per_class=False),
    )
    assert [bool(allowed_part(result, policy).visitors) for policy in policies] == [True, False, False]


@pytest.mark.parametrize(
    ("rare", "expected"), [({"grouped_pairs": 57}, "far fewer"), ({"images": 3, "main": 3}, "too few test images")]
)
def test_a_missed_class_of_three_patients_or_images_is_named(rare, expected):
    assert expected in next(visitors.sentences(choice(of_20(0, 0, 0, 0, **rare)).for_report()))
