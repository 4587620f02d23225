"""A run fails if its one model has learned from owners that have exchanged two labels."""

import json
from operator import eq
from pathlib import Path
from statistics import fmean

import pytest
from PIL import Image
from sklearn.datasets import load_digits

import quorate
from tests.support.label_check import as_at_sites
from tests.support.site_federation import TOY, command
from tests.support.small_runs import JOINT_ONLY
from tests.support.toys import paint


@pytest.fixture(scope="module")
def images(tmp_path_factory):
    root = tmp_path_factory.mktemp("exchanged")
    for file in list(paint(root / "painted", domains=("flat",), per_class=120).glob("*/*/*")):
        owner = ("north", "south", "west")[int(file.stem) % 3]
        label = file.parent.name
        label = {"amber": "blue", "blue": "amber"}.get(label, label) if owner == "west" else label
        (folder := root / "images" / owner / label).mkdir(parents=True, exist_ok=True)
        file.rename(folder / file.name)
    return root / "images"


@pytest.fixture(autouse=True)
def _folder(images, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("images").symlink_to(images)


def run(method, per_class=True, **data):
    asked = {"data": {"params": {"root": "images"}, "partition": "by_domain", **data}, "model": TOY, "method": method}
    evaluate = JOINT_ONLY | {"per_class": per_class}
    return quorate.run(asked, name="r", rounds={"versions": 4}, evaluate=evaluate, verbose=False)


@pytest.mark.parametrize("has_features", [True, False])
def test_the_run_fails_with_the_owners_and_the_labels_and_passes_its_audit(has_features, monkeypatch):
    if not has_features:
        as_at_sites(monkeypatch)
    with pytest.raises(quorate.RunFailed) as caught:
        run("logistic")
    assert caught.value.code == "labels_exchanged"
    assert all(name in caught.value.message for name in ("west", "north, south", "amber", "blue"))
    assert "green" not in caught.value.message and "evaluate.per_class: false" in str(caught.value)
    assert command("audit", "r").exit_code == 0
    report = json.loads(Path("runs/r/report.json").read_text())
    assert (report["version"] == 0) == has_features and report["trust"]["contradictions"][0]["fewer"] == ["west-0"]
    assert caught.value.message[:40] in command("predict", "r", "images/west/blue", "--plugin", TOY).stderr


@pytest.mark.parametrize("method", ["licfl", "pfedmac"])
def test_a_method_with_a_model_for_each_owner_finishes(method):
    assert run(method).details.status == "finished"


def test_a_baseline_on_such_data_runs_without_scores_per_class():
    assert run("fedavg", per_class=False).details.status == "finished"


def test_an_owner_whose_digits_are_turned_stops_nothing_and_the_score_holds_on_other_digits():
    digits = load_digits()

    def images(start, angle):
        pictures = (Image.fromarray((15 * pixels).astype("uint8")) for pixels in digits.images[start::5][:250])
        turned = (picture.resize((32, 32)).rotate(angle).convert("RGB") for picture in pictures)
        return list(zip(turned, (f"d{digit}" for digit in digits.target[start::5]), strict=False))

    owners = {"plain": images(0, 0), "turned": images(4, 90)}
    result = quorate.train(owners, backbone="small", evaluate=JOINT_ONLY, verbose=False)
    pictures, labels = zip(*images(1, 0), *images(2, 90), strict=True)
    on_others = fmean(map(eq, result.predict(list(pictures)), labels, strict=True))
    score = result.details.headline.score
    assert score.low < on_others < score.high and abs(score.value - on_others) < 0.1


def test_an_owner_that_only_tests_stops_nothing():
    report = run("logistic", hold_out=["west"]).details
    assert report.status == "finished" and report.trust.contradictions
