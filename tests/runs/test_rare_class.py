"""A private run whose noisy counts show a rare class finds it, and is scored by its balanced accuracy."""

from statistics import fmean

import pytest

from quorate.reports import _result, comparison
from tests.support.embedded import run
from tests.support.hospitals import BACKBONE, SITES, Federation
from tests.support.product import read
from tests.support.toys import paint


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    """Each site has 80 blue images, 80 green ones and 8 amber ones."""
    root = paint(tmp_path_factory.mktemp("images"), domains=SITES, per_class=80)
    for site in SITES:
        for file in sorted((root / site / "amber").iterdir())[8:]:
            file.unlink()
    return root


def private(class_weight=None, **changes):
    method = {"name": "logistic", "params": {"class_weight": class_weight}}
    document = {"model": BACKBONE, "method": method, "privacy": {"epsilon": 200, "unit": "image"}}
    return read(document | {"rounds": {"versions": 8}, "evaluate": {"alone": False}} | changes, "r", {})


def simulated(images, folder, class_weight=None):
    data = {"params": {"root": str(images)}, "partition": "by_domain"}
    return run(private(class_weight, data=data), folder)


def test_a_simulation_leads_with_the_balanced_accuracy_and_is_compared_by_the_plain_one(images, tmp_path):
    outcome = simulated(images, tmp_path)
    report, headline = outcome.report, outcome.report.headline
    assert headline.value == pytest.approx(fmean(own.recall for own in report.classes if own.images))
    assert headline.is_balanced and headline.zero_shot is not None and headline.units < headline.images
    assert "a balanced accuracy of" in next(_result.result(report))
    (compared,) = comparison.compare({"r": outcome.events}).runs
    assert compared.headline.score == report.overall.accuracy and not compared.headline.is_balanced


def test_all_evaluations_arrive_if_the_owners_also_fit_their_own_models(images, tmp_path):
    data = {"params": {"root": str(images)}, "partition": "by_domain"}
    report = run(private(data=data, evaluate={}), tmp_path).report
    assert report.headline.is_balanced and report.benefit


def test_a_written_class_weight_counts(images, tmp_path):
    headline = simulated(images, tmp_path, class_weight="none").report.headline
    assert headline.score and not headline.is_balanced


def test_sites_send_the_counts_for_a_balanced_accuracy_and_no_more(images, tmp_path):
    outcome = Federation(tmp_path, images).run(private(sites=SITES))
    scores, headline = outcome.report.noisy_scores, outcome.report.headline
    assert headline.is_balanced and headline.is_noisy and scores.zero_shot
    assert scores.accuracy.value == pytest.approx(fmean(recall.value for recall in scores.recall.values()))
    assert "a balanced accuracy of about" in next(_result.result(outcome.report))
    assert not any("has_rare_class" in event.facts for event in outcome.events)
