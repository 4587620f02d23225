"""Whole runs at sites: what they say about seen test images, and what a new site is taken for."""

import shutil
from pathlib import Path

import pytest

import quorate
from quorate.orchestrator.experiment.starting_model import earlier_run
from tests.support.product import run_folder
from tests.support.site_federation import Federation
from tests.support.toys import experiment, paint

BOTH = ("north", "south")


@pytest.fixture(autouse=True)
def here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def leaky_split(root: Path) -> None:
    """30 new test images, and 10 training images among them."""
    paint(root, domains=("train", "test"))
    for file in (root / "train/blue").iterdir():
        shutil.copy(file, root / "test/blue" / f"copy{file.name}")


def test_the_report_counts_the_test_images_that_a_site_leaves_out(tmp_path):
    leaky_split(tmp_path / "north/images")
    report = Federation(tmp_path).run().report
    assert report.trust.left_out == 10 and report.overall.images["north"] == 30


def test_under_noise_neither_that_count_nor_that_of_near_copies_leaves(tmp_path):
    leaky_split(tmp_path / "north/images")
    federation = Federation(tmp_path, {"policy": {"protection": "noise"}, "classes": ["blue", "green", "red"]})
    report = federation.run(method={"name": "clipped_logistic"}, privacy={"epsilon": 8, "unit": "image"}).report
    assert report.status == "finished" and report.trust is None
    sent = b"".join(federation.received["north"])
    assert not any(word in sent for word in (b"not_tested", b"near_copies", b"copies_searched", b'"seen"'))


def test_only_a_site_that_has_trained_the_earlier_model_needs_a_record_of_it(tmp_path):
    federation = Federation(tmp_path)
    alone = {"sites": ("north",), "rounds": {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1}}
    first = run_folder.save(federation.run("first", **alone), experiment(**alone))
    second = federation.run("second", start_from=str(first))
    assert not any("not on record" in warning for warning in second.report.warnings)
    folder = run_folder.save(second, experiment(sites=BOTH, start_from=str(first)))
    assert earlier_run(experiment(sites=(*BOTH, "west"), start_from=str(folder))).new_sites == ("west",)
    assert earlier_run(experiment(sites=("east", "west"), start_from=str(folder))).new_sites == ("east", "west")
    (tmp_path / "south/private/.splits/second.json").unlink()
    (said,) = (w for w in federation.run("third", start_from=str(folder)).report.warnings if "not on record" in w)
    assert "south" in said


def test_no_site_is_known_to_be_new_to_the_model_of_a_simulation(tmp_path):
    data = {"params": {"root": str(paint(tmp_path / "images"))}}
    result = quorate.run({"data": data, "model": "tiny", "method": "zero_shot"}, name="pooled", verbose=False)
    assert not earlier_run(experiment(sites=("east", "west"), start_from=str(result.folder))).new_sites
