"""The headline counts each test image once, and the same measure picks the best version."""

import pytest
from scipy.stats import binomtest

from quorate.orchestrator.engine.core import validation
from quorate.orchestrator.outcome.summary import scores_at
from quorate.schemas.from_events.headline import headline_at
from quorate.schemas.run_records import Candidate, Validation
from quorate.schemas.scores.class_scores import ClassScores
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import share_of, wilson
from tests.support.product import Evaluations, Event


def reported(**owners):
    facts = [("described", None, {"clients": {name: {} for name in owners}, "held_out": []})]
    facts += [("evaluated", name, own) for name, own in owners.items()]
    return Evaluations(Event(event=kind, at=0, wall=0, version=1, client=who, facts=own) for kind, who, own in facts)


def owner(images, right, **more):
    return {"examples": images, "accuracy": right / images, **more}


def test_a_tiny_owner_counts_by_its_images_and_fully_in_the_mean_over_owners():
    found = scores_at(reported(clinic=owner(160, 144), north=owner(3, 0), south=owner(3, 0)), 1)
    score = found["headline"].score
    assert (score.value, found["headline"].images) == (144 / 166, 166)
    assert (score.low, score.high) == pytest.approx(binomtest(144, 166).proportion_ci(method="wilson"))
    assert found["accuracy"].mean == pytest.approx(0.3)


def compared(images, alone, joint, **more):
    pair = {"before": alone / images, "after": joint / images, "images": images, "cubes": images**-2}
    pair["variance"] = abs(joint - alone) / images**2
    baselines = {"zero_shot": 0.1, "alone": alone / images, "joint": joint / images, "variance": pair["variance"]}
    return owner(images, joint, baselines=baselines, comparisons={"own_images": pair}, **more)


def test_the_gain_of_joining_is_over_all_test_images_as_the_headline_is():
    found = scores_at(reported(clinic=compared(196, 180, 160), north=compared(4, 0, 4)), 1)
    overall = found["benefit"].overall
    assert (overall.images, overall.alone, overall.joined) == pytest.approx((200, 0.9, found["headline"].value))
    margin = 1.959964 * (20 + 4 + 2) ** 0.5 / 200  # McNemar's, with two more differences
    assert (overall.gain.low, overall.gain.high) == pytest.approx((-0.08 - margin, -0.08 + margin))
    assert found["benefit"].mean.gain > 0.4


def test_figures_over_all_images_need_all_owners():
    counted = compared(10, 5, 8, predictions={"cells": [(0, 0, 8), (1, 0, 2)]})
    assert headline_at(reported(clinic=counted), 1).commonest == 0.8
    found = scores_at(reported(clinic=counted, north=owner(50, 40)), 1)
    assert (found["headline"].commonest, found["benefit"].overall) == (None, None)


def test_the_images_of_a_patient_count_once_in_the_interval():
    headline = headline_at(reported(north=owner(90, 60, grouped_pairs=3 * 30 * 29 / 2)), 1)
    assert (headline.images, headline.units) == (90, pytest.approx(3))
    assert (headline.score.low, headline.score.high) == pytest.approx(wilson(2, 3))


def test_the_wording_has_the_score_the_images_and_the_interval_rounded_outwards():
    assert str(Headline(score=share_of(78 / 88, 88), images=88)) == "88.6 % on 88 test images (95 % interval 80 to 94)"


def test_too_many_near_copies_leave_no_score_over_all_owners():
    found = scores_at(reported(north=owner(100, 90, zero_shot=0.5, copies_searched=100, near_copies=80)), 1)
    assert found["headline"] == Headline(images=100, units=100, unstated="near_copies")
    assert (found["overall"], found["accuracy"].mean, found["accuracy"].worst) == (None, None, None)
    assert "%" not in str(found["headline"])


RECALLS = {"images": 100, "joint": [0.9] * 7, "variances": [0.001] * 7}


@pytest.mark.parametrize("scores", [{}, {"auc": 0.9}, {"recalls": RECALLS}], ids=["accuracy", "AUC", "recall"])
def test_too_many_near_copies_leave_no_score_of_any_measure_or_owner(scores):
    def stated(near_copies):
        found = scores_at(
            reported(north=compared(100, 50, 90, copies_searched=100, near_copies=near_copies, **scores)), 1
        )
        return [
            found["accuracy"].final["north"],
            found["benefit"],
            found["ranking"] or found["retrieval"] or found["overall"],
        ]

    assert all(stated(0)) and not any(stated(80))


@pytest.mark.parametrize(("noise", "unstated"), [(2.0, None), (500.0, "noise")])
def test_a_private_headline_comes_from_the_noisy_counts_unless_they_say_nothing(noise, unstated):
    headline = headline_at(reported(north={"noisy_counts": {"outcomes": (10.4, 9.6, 30, 50.2), "noise": noise}}), 1)
    assert (headline.is_noisy, headline.images, headline.unstated) == (True, 100, unstated)
    assert headline.value == (None if unstated else pytest.approx(80.2 / 100.2))


def test_a_recall_of_one_in_four_has_its_interval():
    found = ClassScores(name="monocyte", images=4, recall=0.25).recall_interval
    assert (found.low, found.high) == pytest.approx(binomtest(1, 4).proportion_ci(method="wilson"))


def best_of(*versions, untrained=()):
    """versions: the metrics of each owner."""
    search = Validation()
    for version, owners in enumerate(versions):
        search = validation.begin(search, Candidate(version=version, models={}, is_untrained=version in untrained))
        for metrics in owners:
            search = validation.add(search, version, "", metrics["validation"])
            search = validation.add_by_images(search, version, "", metrics)
        search = validation.judge(Validation.model_validate_json(search.model_dump_json()), awaited=())
    return search.best


def validated(images, accuracy, **more):
    return {"validation_examples": images, "validation": accuracy, **more}


def test_a_tiny_owner_does_not_pick_the_best_version():
    best = best_of([validated(100, 0.7), validated(2, 1.0)], [validated(100, 0.9), validated(2, 0.0)])
    assert (best.version, best.measure, best.value(best)) == (1, "accuracy", pytest.approx(90 / 102, abs=1e-6))


@pytest.mark.parametrize("measure", ["auc", "recall"])
def test_the_auc_or_the_recall_picks_the_best_version_where_there_is_one(measure):
    metric = f"validation_{measure}"
    best = best_of([validated(50, 0.6, **{metric: 0.7})], [validated(50, 0.4, **{metric: 0.9})])
    assert (best.version, best.measure, best.value(best)) == (1, measure, 0.9)


@pytest.mark.parametrize(
    ("images", "scores", "best"),
    [(10, (0.9, 0.6, 0.7), 2), (10, (0.7, 0.7), 1), (10, (1.0, 0.2), 0), (1000, (0.9, 0.6, 0.8), 0)],
)
def test_the_untrained_version_is_the_best_only_by_more_than_chance(images, scores, best):
    assert best_of(*([validated(images, score)] for score in scores), untrained=[0]).version == best


def test_the_model_that_a_run_starts_from_needs_no_such_lead():
    assert best_of([validated(10, 0.8)], [validated(10, 0.7)]).version == 0


def test_a_stored_best_version_is_compared_by_the_only_score_that_it_has():
    assert best_of([{"validation": 0.6}], [validated(50, 0.4, validation_auc=0.9)]).version == 0
