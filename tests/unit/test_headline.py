"""The headline counts each test image once, and the same measure picks the best version."""

import pytest
from scipy.stats import binomtest

from quorate.orchestrator.engine.core import validation
from quorate.orchestrator.outcome.summary import scores_at
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.headline import headline_at
from quorate.schemas.run_records import Candidate, Event, Validation
from quorate.schemas.scores.class_scores import ClassScores
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import share_of, wilson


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


@pytest.mark.parametrize(("noise", "unstated"), [(2.0, None), (500.0, "noise")])
def test_a_private_headline_comes_from_the_noisy_counts_unless_they_say_nothing(noise, unstated):
    headline = headline_at(reported(north={"noisy_counts": {"outcomes": (10.4, 9.6, 30, 50.2), "noise": noise}}), 1)
    assert (headline.is_noisy, headline.images, headline.unstated) == (True, 100, unstated)
    assert headline.value == (None if unstated else pytest.approx(80.2 / 100.2))


def test_a_recall_of_one_in_four_has_its_interval():
    found = ClassScores(name="monocyte", images=4, recall=0.25).recall_interval
    assert (found.low, found.high) == pytest.approx(binomtest(1, 4).proportion_ci(method="wilson"))


def best_of(*versions):
    """versions: the metrics of each owner."""
    search = Validation()
    for version, owners in enumerate(versions):
        search = validation.begin(search, Candidate(version=version, models={}))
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


def test_a_stored_best_version_is_compared_by_the_only_score_that_it_has():
    assert best_of([{"validation": 0.6}], [validated(50, 0.4, validation_auc=0.9)]).version == 0
