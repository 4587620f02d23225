"""Each built-in method trains one small federation, and learns. A new method is included by itself."""

from contextlib import chdir
from statistics import fmean

import pytest

import quorate
from tests.support.cohorts import CLASSES, OWNERS, WORDS, Cohort, renamed, save
from tests.support.objectives import METHODS
from tests.support.outcomes import TOY, answers, assert_reports, images_in, train
from tests.support.patients import write_csv
from tests.support.shell import shell

GAIN = 0.15
"""The least accuracy that a method must add."""
PUBLIC = {"public": {"name": "folder", "params": {"root": "public/north"}}}
NEEDS = {
    "feddf": PUBLIC,
    "fedmd": PUBLIC,
    "perada": PUBLIC,
    "lora": {"model": "tiny", "rounds": {"versions": 2}},
    "promptfl": {"model": "tiny"},
    "zero_shot": {"rounds": {}},
}
LONGER = {"epochs": 5}
HEADS = {"adapters": {"all": {"adapter": "linear", **LONGER}}}
PARAMS = {
    "centralised": LONGER,
    "fedavg": LONGER,
    "fedclip": {"lr": 0.03, "epochs": 10, "loss": "cross_entropy"},
    "feddf": HEADS | {"steps": 3},
    "fedins": {"lr": 0.05, **LONGER},
    "fedlalr": {"lr": 0.05, **LONGER},
    "fedmd": HEADS,
    "fedprox": LONGER,
    "licfl": LONGER,
    "local_only": LONGER,
    "perada": LONGER,
    "promptfl": {"lr": 0.05, **LONGER},
    "tripleplay": {"lr": 0.03, "epochs": 10, "generator_steps": 3},
    "user_centric": LONGER,
    "zoopfl": {"pretrain_versions": 1, "lr": 0.01, "map_epochs": 10, "map_lr": 0.03},
}
"""The defaults of these methods need more than three short rounds to learn."""


@pytest.fixture(scope="module")
def tested(tmp_path_factory):
    """The test images of a given split."""
    cohort = Cohort(seed=0, signal=60)

    def draw(root, each, owners=OWNERS):
        return save(renamed(cohort.patients(each, pictures=(1, 2), owners=owners), WORDS), root)

    with chdir(tmp_path_factory.mktemp("methods")):
        draw("images/train", each=5)
        draw("public", each=2, owners=["north"])
        yield draw("images/test", each=3)


def trained(method, **keys):
    asked = keys | {"method": {"name": method, "params": PARAMS.get(method, {})}, "rounds": {"versions": 3}}
    result = train(method, **asked | NEEDS.get(method, {}))
    assert shell(f"quorate audit {method} --json").json["violations"] == []
    return result


@pytest.mark.parametrize("method", [name for name in METHODS if "single_label" in METHODS[name]])
def test_a_method_learns_classes_and_its_saved_model_gives_the_reported_answers(method, tested):
    result = trained(method, data=images_in("images", "{split}/{owner}/{class}/{group}_*"))
    answered = []
    for owner in OWNERS:
        whose = {} if result.details.scored_with == "joint" else {"owner": owner}
        model = quorate.load(method, version=result.version, plugins=[TOY], **whose)
        answered += answers(model, {file: picture for file, picture in tested.items() if picture.owner == owner})
    assert_reports(result, answered)
    if method == "zero_shot":
        assert result.accuracy == result.zero_shot
    else:
        assert result.accuracy > max(result.zero_shot, 1 / len(CLASSES)) + GAIN


@pytest.mark.parametrize("method", [name for name in METHODS if "single_label" not in METHODS[name]])
def test_a_method_for_captions_learns_to_match_new_images_with_their_texts(method, tested):
    cohort = Cohort(seed=0, signal=60)
    files = save(cohort.patients(each=30, pictures=(1, 1)), f"described-for-{method}")
    rows = [(file, f"a {picture.label}", picture.owner) for file, picture in files.items()]
    table = write_csv(f"{method}.csv", "path,caption,owner", rows)
    result = trained(method, data={"name": "csv", "params": {"file": table}}, objective="captions")
    new = cohort.patients(each=5, pictures=(1, 1))

    def share_matched(model):
        texts = model.embed_texts([f"a {name}" for name in CLASSES])
        best = (model.embed_images([picture.image for picture in new]) @ texts.T).argmax(axis=1)
        return fmean(CLASSES[place] == picture.label for place, picture in zip(best, new, strict=True))

    assert share_matched(result) > share_matched(quorate.load(method, version=0, plugins=[TOY])) + GAIN
