"""`quorate label --model` gets the probabilities of a trained model, for its own classes and features."""

import pytest
import torch

import quorate
from quorate import ConfigError
from quorate.data.encoding._statistics import image_features
from quorate.data.encoding.half_features import HalfFeatures
from quorate.learning.active.choice import MOST_SCORED
from quorate.learning.inference.classifier import Classifier
from quorate.plugin import Choice
from quorate.use.labelling.joint_model import MOST_ENCODED, JointModel, check_model
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.product import Features, Wanted, load
from tests.support.serving import TOY, run, trained  # noqa: F401
from tests.support.toys import paint

SOME = torch.tensor([7, 0, 3])


@pytest.fixture(scope="module")
def files(tmp_path_factory):
    return sorted(paint(tmp_path_factory.mktemp("archive"), per_class=1).rglob("*.png"))


def opened(folder, classes=()):
    return JointModel.open(Wanted(str(folder), plugins=[TOY]), classes)


def on_archive(model, encoder, files):
    stored = encoder.images(files, half=True).features
    return model.on(encoder, HalfFeatures(stored, torch.arange(len(files)), (stored.shape[1],)), files)


def predicted(model, files):
    return torch.stack(list(model.classifier.classify([files[image] for image in SOME])))


def test_cached_features_give_what_predict_gives(run, files, monkeypatch):  # noqa: F811
    model = opened(run)
    expected = predicted(model, files)
    monkeypatch.delattr(Classifier, "classify")
    joint = on_archive(model, model.classifier.features, files)
    assert model.classes == ("amber", "blue", "green") and not model.notes(model.classifier.features)
    assert joint.most == MOST_SCORED
    torch.testing.assert_close(joint.probabilities(SOME), expected)


def test_classes_are_matched_by_name_and_a_new_one_is_named(run, files):  # noqa: F811
    model = opened(run, ["Green", "violet", "amber"])
    found = on_archive(model, model.classifier.features, files).probabilities(SOME)
    torch.testing.assert_close(found[:, [0, 2]], predicted(model, files)[:, [2, 0]])
    (note,) = model.notes(model.classifier.features)
    assert found[:, 1].isnan().all() and "violet" in note and "amber" not in note


def test_a_model_of_other_classes_is_refused_with_its_names(run):  # noqa: F811
    with pytest.raises(ConfigError, match="amber, benign") as refusal:
        opened(run, ["amber", "benign"])
    assert "blue, green" in refusal.value.hint and "--model" in refusal.value.hint


@pytest.mark.parametrize("objective", ["multi_label", "captions"])
def test_a_model_of_another_kind_is_refused(run, objective):  # noqa: F811
    with pytest.raises(ConfigError) as refusal:
        check_model(opened(run).classifier.facts.model_copy(update={"objective": objective}), ())
    assert "--model" in refusal.value.hint


def test_a_model_with_another_backbone_encodes_a_few_files_itself(run, files, tmp_path):  # noqa: F811
    model = opened(run)
    encoder = Features(load("quorate.models", Choice(name="tiny")), tmp_path)
    joint = model.on(encoder, torch.zeros(len(files), 1), [*files, tmp_path / "gone.png"])
    assert joint.most == MOST_ENCODED and len(model.notes(encoder)) == 1
    torch.testing.assert_close(joint.probabilities(SOME), predicted(model, files))
    torch.testing.assert_close(joint.probabilities(torch.tensor([len(files)])), torch.full((1, 3), 1 / 3))


@pytest.mark.parametrize("inner_blocks", [False, True])
def test_an_export_takes_features_with_statistics_whether_it_needs_them_or_not(inner_blocks, files, tmp_path):
    save_with_inner_blocks(tmp_path / "vit", embed_dim=8)
    backbone = {"name": "open_clip", "params": {"weights": str(tmp_path / "vit")}}
    folder = trained(tmp_path, method={"name": "logistic"}, model={"backbone": backbone, "inner_blocks": inner_blocks})
    model = opened(quorate.load(folder).export(tmp_path / "exported"))
    joint = on_archive(model, image_features(model.classifier.features, with_statistics=True), files)
    assert joint.most == MOST_SCORED
    torch.testing.assert_close(joint.probabilities(SOME), predicted(model, files))
    assert on_archive(model, model.classifier.features, files).most == (MOST_ENCODED if inner_blocks else MOST_SCORED)


def test_a_model_with_a_tuned_tower_reads_the_files(files, tmp_path):
    model = opened(trained(tmp_path, method={"name": "lora"}, model={"backbone": {"name": "tiny"}}))
    joint = on_archive(model, model.classifier.features, files)
    assert joint.most == MOST_ENCODED and len(model.notes(model.classifier.features)) == 1
    torch.testing.assert_close(joint.probabilities(SOME), predicted(model, files))
