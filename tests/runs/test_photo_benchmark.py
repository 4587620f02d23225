"""The benchmark on photographs, with toy images."""

from functools import partial

import pytest
from click.testing import CliRunner

import quorate
from benchmarks.photos import all_methods, baselines, choice, page, privacy_price, results
from benchmarks.photos.__main__ import measure
from benchmarks.photos.experiments import Cell
from benchmarks.photos.runner import Runner
from benchmarks.photos.sets import sets_in
from benchmarks.samples.catalogue import SAMPLES
from tests.support.product import Features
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
    found = results.newest("recommended", tmp_path)
    assert [found.means("logistic", name) for name in ("pooled", "embedding", "joint")] == [[100, 100]] * 3
    assert "added 0.0 points" in page.text(tmp_path)


def test_the_default_is_on_the_page_beside_pooled_data(tmp_path):
    made = experiment(paint(tmp_path / "images"), **DEFAULT)
    cells, file = [Cell("logistic", "toys", made)], results.file_of("default", tmp_path)
    measure(cells, Runner(tmp_path, tmp_path / "cache").cross_validated, file)
    assert "| pooled | 100.0 | 100.0 |\n| **`logistic`, joint** | 100.0 | 100.0 |" in page.text(tmp_path)
    assert "| **balanced accuracy: joint** | 100.0 | 100.0 |" in page.text(tmp_path)
    (run,) = results.newest("default", tmp_path).runs
    assert (run.numbers["other_owners_joint"], run.numbers["versions"]) == (1, 2)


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


def test_of_all_built_samples_the_benchmarks_take_those_of_the_published_table(tmp_path):
    for name in SAMPLES:
        (tmp_path / name).mkdir()
    assert [folder.name for folder in sets_in(tmp_path)] == sorted(results.newest("default", page.RESULTS).columns)


def test_the_price_of_privacy_is_refused_with_too_few_images(tmp_path):
    done = CliRunner().invoke(privacy_price.main, [str(paint(tmp_path, per_class=1)), "--size", "500"])
    assert done.exit_code == 2 and "1,500 are needed" in done.output


def names_in(folder):
    return {file.relative_to(folder) for file in folder.glob("*/*/*")}


def test_a_third_of_the_images_stays_outside_the_runs_of_all_methods(tmp_path):
    images = paint(tmp_path / "images", per_class=3)
    inside = names_in(all_methods.set_aside(images, tmp_path))
    outside = names_in(tmp_path / "outside")
    assert outside == names_in(images) - inside and len(inside) == 2 * len(outside) > 0


@pytest.mark.parametrize("method", ["ridge", "local_only"])
def test_joint_and_personal_models_are_scored_on_the_outside_images(tmp_path, monkeypatch, method):
    inside = all_methods.set_aside(paint(tmp_path / "images"), tmp_path)
    right, *others = sorted((tmp_path / "outside").iterdir())
    for folder in [folder for owner in others for folder in owner.iterdir()]:
        folder.rename(folder.with_name(f"not {folder.name}"))
    data = {"params": {"root": str(inside)}, "partition": {"name": "by_domain"}}
    made = experiment(inside, data=data, method={"name": method}, rounds=ROUNDS | {"in_flight": 3, "quorum": 3})
    monkeypatch.setattr(quorate, "load", partial(quorate.load, plugins=[made.model.backbone.name]))
    found = all_methods.on_outside_images(made)
    assert found["joint"] == 1 / len([right, *others]) < 1


def test_half_of_the_new_owners_swap_two_classes(tmp_path):
    images = paint(tmp_path / "images", per_class=4)
    first, second, *_ = sorted({folder.name for folder in images.glob("*/*")})
    files = list(choice.dealt(images, tmp_path / "dealt", choice.relabelled).glob("*/*/*"))
    swapped = {(file.parts[-3], file.parent.name) for file in files if f"-{file.parent.name}-" not in file.name}
    assert len(files) == len(names_in(images))
    assert swapped == {(owner, name) for owner in "bd" for name in (first, second)}


def test_the_gain_of_a_method_is_paired_and_counts_owners_alike():
    ours, theirs = (
        [results.Measured(row="", column="", seed=0, numbers={}, hits=hits)]
        for hits in (("1111", "10"), ("1100", "10"))
    )
    assert choice.gain(ours, theirs) == pytest.approx((25, 196 * (1 / 3 / 4) ** 0.5 / 2))
