"""The benchmark on photographs, with toy images."""

import pytest

from benchmarks.photos import baselines, page, results
from benchmarks.photos.__main__ import measure
from benchmarks.photos.experiments import Cell
from benchmarks.photos.runner import Runner
from quorate.data.encoding.features import Features
from tests.support.toys import TOY, experiment, paint

ROUNDS = {"versions": 2, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0}
DEFAULT = {"method": {"name": "logistic"}, "use_all_labels": True, "rounds": ROUNDS, "evaluate": {"personal": True}}


def test_the_page_is_up_to_date():
    assert page.PAGE.read_text() == page.text(page.RESULTS)


def test_a_measured_run_is_on_the_page_and_is_not_repeated(tmp_path):
    made = experiment(
        paint(tmp_path / "images"), method={"name": "logistic"}, rounds=ROUNDS, evaluate={"personal": True}
    )
    cells, file = [Cell("logistic", "toys", made)], results.file_of("recommended", tmp_path)
    measure(cells, Runner(tmp_path, tmp_path / "cache").last_version, file)
    measure(cells, lambda _: pytest.fail("measured again"), file)
    assert "| pooled | 100.0 | 100.0 |\n| `logistic` without inner blocks | 100.0 | 100.0 |" in page.text(tmp_path)


@pytest.mark.slow
def test_the_default_is_on_the_page_beside_pooled_data(tmp_path):
    made = experiment(paint(tmp_path / "images"), **DEFAULT)
    cells, file = [Cell("logistic", "toys", made)], results.file_of("default", tmp_path)
    measure(cells, Runner(tmp_path, tmp_path / "cache").cross_validated, file)
    assert "| pooled | 100.0 | 100.0 |\n| **`logistic`, joint** | 100.0 | 100.0 |" in page.text(tmp_path)
    assert "| **the other owners' images: joint** | 100.0 | 100.0 |" in page.text(tmp_path)
    assert "| rounds | 2.0 | 2.0 |" in page.text(tmp_path)


@pytest.mark.slow
def test_the_pooled_baseline_does_not_learn_from_the_fold_that_tests_it(tmp_path):
    owners = baselines.folds(experiment(paint(tmp_path / "images"), **DEFAULT), Features(TOY, tmp_path), tmp_path)
    for owner in owners:
        for name, (_, labels) in owner.items():
            labels[:] = name[-1]
    assert baselines.pooled_in_folds(owners) == 0


def test_the_baselines_do_not_learn_from_test_images(tmp_path):
    owners = baselines.splits(experiment(paint(tmp_path / "images")), Features(TOY, tmp_path), tmp_path)
    assert baselines.pooled(owners) == baselines.alone(owners) == 1
    for owner in owners:
        owner["test"][1][:] = "new"
    assert baselines.pooled(owners) == baselines.alone(owners) == 0
