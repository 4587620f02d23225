"""A broken table beside class folders raises a question only if it may label their images."""

from pathlib import Path

import pytest

from quorate.discovery.decision import decide
from quorate.discovery.options import Question
from tests.support.layouts import photos
from tests.support.product import Choices

CUT = '"cut'


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def trial_beside(text, folders="{c}", classes=("elbow", "wrist")):
    for i in range(12):
        photos(f"data/{folders}/patient{i}/x{i}.png".replace("{c}", classes[i % 2]), o=[("berlin", "paris")[i // 6]])
    Path("data/about.csv").write_text(text, encoding="cp1252")
    return decide(Path("data"), Choices(), Path("cache").absolute()).trial


@pytest.mark.parametrize(
    ("text", "folders", "classes"),
    [
        (f"part,price\nelbow,3\nwrist,4\nelbow,5\n{CUT}", "{c}", ("elbow", "wrist")),
        ("class,German\nleft_elbow,Ellbögen\nwrist,Handgelenk\n", "{c}", ("left_elbow", "wrist")),
        (f"epoch,loss\n0,0.9\n1,0.7\n{CUT}", "{c}", ("0", "1")),
        ("site,street\nberlin,Südring\nparis,Opéra\n", "{o}/{c}", ("elbow", "wrist")),
    ],
    ids=["prices", "list of classes", "numbers", "owners"],
)
def test_a_table_that_only_names_classes_or_owners_is_noted(text, folders, classes):
    trial = trial_beside(text, folders, classes)
    assert len(trial.images.classes) == 2
    assert "broken table" in {finding.kind for finding in trial.reading.findings}


def test_a_table_that_only_names_the_parts_of_the_split_is_not_asked_about():
    photos("data/{s}/{c}/x{i}.png")
    Path("data/sizes.csv").write_text(f"part,images\ntrain,10\ntest,10\n{CUT}")
    assert decide(Path("data"), Choices(), Path("cache").absolute()).trial.images.classes == ("cat", "dog")


@pytest.mark.parametrize(
    "text",
    [
        f"x0.png,elbow\nx1.png,wrist\n{CUT}",
        f"id,fracture\npatient0,yes\npatient1,no\n{CUT}",
        f"elbow/patient0/,1\nwrist/patient1/,0\n{CUT}",
        f'"folder";"label"\r\n"elbow";"arm"\r\n"wrist";"arm"\r\n{CUT}',
        f"number,diagnosis\n70,elbow\n71,wrist\n72,wrist\n{CUT}",
    ],
    ids=["images", "patients", "paths", "labels of folders", "unknown keys"],
)
def test_a_table_that_may_have_labels_is_asked_about(text):
    with pytest.raises(Question, match=r"about\.csv"):
        trial_beside(text)
