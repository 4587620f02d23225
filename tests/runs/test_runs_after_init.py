"""What `quorate init` proposes runs as it is, and the run reads what the check has read."""

import shutil
from pathlib import Path

import pytest
from PIL import Image

import quorate
from tests.support.api_experiments import TOY
from tests.support.layouts import found, photos, run_init, table
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import paint

BRIEF = {"model": TOY, "rounds": {"versions": 1}, "verbose": False}


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def test_each_domain_trains_as_an_owner():
    paint(Path("my images"))
    run_init("my images")
    result = quorate.run("my-images.yaml", **BRIEF)
    assert [row["client"] for row in result.clients] == ["flat-0", "noisy-0", "striped-0"]


def test_the_folder_of_images_may_hold_the_experiment_and_its_runs(monkeypatch):
    monkeypatch.chdir(paint(Path("mine"), per_class=5))
    run_init(".")
    assert [quorate.run("mine.yaml", **BRIEF, evaluate=JOINT_ONLY).name for _ in range(2)] == ["mine", "mine-2"]


def test_fedclip_runs_without_an_edit():
    photos("data/{o}/{c}/{i}.png", c=("house", "tree"))
    run_init("data", "--method", "fedclip", "--backbone", "tiny")
    result = quorate.run("data.yaml", verbose=False)
    assert result.version == 20 and [row["accepted"] for row in result.clients] == [20, 20]


@pytest.mark.parametrize(
    ("header", "rows", "objective"),
    [
        ("Image Index,Finding Labels", ["s0{i}.jpg,cat|dog", "s1{i}.jpg,dog"], "multi_label"),
        ("image,cat,dog", ["s0{i},1,1", "s1{i},0,1"], "multi_label"),
        ("image,labels", ["s0{i},{c}", "s1{i},dog"], "multi_label"),
        ("image,caption", ["s0{i},a cat {i}", "s1{i},a dog {i}"], "captions"),
    ],
)
def test_several_labels_and_captions_get_their_objective_and_run(header: str, rows: list[str], objective: str) -> None:
    photos("data/s{n}{i}.jpg", n=[0, 1], i=range(12))
    table("data/labels.csv", header, *rows, i=range(12))
    assert found("data").experiment.objective == objective
    assert quorate.run("e.yaml", **BRIEF, evaluate=JOINT_ONLY).accuracy is not None


def test_check_and_a_run_count_the_copies_in_a_given_split(capsys: pytest.CaptureFixture) -> None:
    for path in photos("data/train/{c}/{i}.png", size=(64, 64)):
        copy = Path("data/test", path.parent.name, f"copy{path.stem}.jpg")
        copy.parent.mkdir(parents=True, exist_ok=True)
        with Image.open(path) as image:
            image.save(copy, quality=90)
    shutil.copy("data/train/cat/0.png", "data/train/dog/9.png")
    experiment = {"data": {"params": {"root": "data"}}, "model": TOY, "method": "fedavg"}
    rounds = {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1}
    warnings = "\n".join(quorate.check(experiment, rounds=rounds).warnings)
    assert "leaves out 10 images" in warnings and "in two classes: 1 picture" in warnings
    assert quorate.run(experiment, rounds=rounds).details.trust.left_out == 10
    assert "leaves out 10 of the images" in " ".join(capsys.readouterr().err.split())
