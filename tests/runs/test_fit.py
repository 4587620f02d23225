"""`model.fit` decides whether a mark at the end of a long image is seen: in training, `predict`, load.py and ONNX."""

import json
import runpy
import sys
from pathlib import Path

import numpy as np
import onnxruntime
import open_clip
import pytest
import torch
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.data.encoding.backbone_input import read_input
from quorate.data.encoding.lazy_images import LazyImages
from quorate.learning.setting import agree
from quorate.pixels.decoding import decode
from quorate.plugin import Choice
from quorate.schemas.experiment import Model, Setting
from quorate.use.export.bundle import load_arguments
from quorate.workers.execution.resources import Resources
from tests.support.dicom_files import SECRET, dicom
from tests.support.product import Experiment, load, read_adapter
from tests.support.transformers_clip import save_clip

TINY = Choice(name="tiny")
FILES = [Path("images/cat/0.dcm"), Path("images/dog/0.dcm")]


@pytest.fixture(autouse=True)
def images(tmp_path, monkeypatch):
    """DICOM files, three times as wide as high. The classes differ only in the left quarter."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    for label, mark in (("cat", 0), ("dog", 255)):
        Path("images", label).mkdir(parents=True)
        for number in range(10):
            pixels = np.random.default_rng(number).integers(100, 150, (32, 96), dtype=np.uint8)
            pixels[:, :24] = mark
            Path("images", label, f"{number}.dcm").write_bytes(dicom(pixels, PatientID=f"{SECRET}-{label}{number}"))


def run(model, **changes):
    data = {"name": "folder", "params": {"root": "images"}}
    rounds = {"versions": 1, "in_flight": 1, "quorum": 1, "floor": 1}
    return quorate.run({"name": "fit", "data": data, "model": model, "method": "fedavg", "rounds": rounds} | changes)


def backbone(**model):
    return load("quorate.models", Model.model_validate({"backbone": TINY} | model).backbone)


def test_without_a_fit_nothing_changes_and_the_backbones_own_shares_its_cache():
    assert not Model().backbone.params and "backbone" not in Model(fit="pad").model_fields_set
    own, crop, pad, squash = (backbone(fit=fit).fingerprint for fit in (None, "crop", "pad", "squash"))
    assert own == crop and len({crop, pad, squash}) == 3
    padded = Model(backbone=TINY, fit="pad")
    stored = padded.model_dump(mode="json")
    assert Model.model_validate(stored) == padded and backbone(**stored | {"fit": "crop"}).fingerprint == own


@pytest.mark.parametrize("fit", ["crop", "pad", "squash"])
def test_every_reader_has_the_pixels_of_open_clip(fit):
    clip = backbone(fit=fit)
    cat, dog = LazyImages(tuple(FILES), clip)[torch.arange(2)]
    assert torch.equal(cat, dog) == (fit == "crop")
    for size in ((96, 31), (31, 96)):
        decode(FILES[0].read_bytes()).resize(size).save(path := Path("x.jpg"))
        expected = clip.preprocess(decode(path.read_bytes()))
        assert torch.equal(read_input(path, clip)[1], expected)


def test_predict_the_script_and_onnx_see_the_whole_image_and_no_tag_is_stored(monkeypatch):
    save_clip("clip")
    result = run({"backbone": {"name": "open_clip", "params": {"weights": "clip", "precision": "fp32"}}, "fit": "pad"})
    expected = np.asarray(result.predict_proba(FILES))
    assert abs(expected[0] - expected[1]).max() > 0.02
    result.export("padded", onnx=True)
    assert "padded to a square" in Path("padded/README.md").read_text()

    monkeypatch.setattr(sys, "argv", ["load.py", str(FILES[0])])
    monkeypatch.setattr(sys, "path", list(sys.path))
    monkeypatch.delitem(sys.modules, "decoding", raising=False)
    script = runpy.run_path("padded/load.py")
    np.testing.assert_allclose([script["classify"](path) for path in FILES], expected, atol=2e-3)

    from decoding.image_transform import ImageTransform

    transform = ImageTransform.of(json.loads(Path("padded/config.json").read_text())["preprocess"])
    pixels = np.stack([transform.scaled(transform.resized(script["decode"](path.read_bytes()))) for path in FILES])
    found = onnxruntime.InferenceSession("padded/model.onnx").run(None, {"images": pixels})[0]
    np.testing.assert_allclose(found, expected, atol=2e-3)

    stored = [path for path in Path().rglob("*") if path.is_file() and path.parts[0] != "images"]
    assert any("journal" in path.name for path in stored)
    assert not [path for path in stored if SECRET.encode() in path.read_bytes()]


def test_the_script_of_a_published_tag_passes_the_fit_to_open_clip(monkeypatch):
    monkeypatch.setattr(open_clip.factory, "create_model", lambda *_, **asked: sys.exit(asked["force_preprocess_cfg"]))
    with pytest.raises(SystemExit, match="'resize_mode': 'longest'"):
        eval(f"open_clip.create_model_from_pretrained({load_arguments(('ViT-B-32', 'openai'), fit='pad')})")


def test_a_run_takes_the_fit_of_the_model_that_it_starts_from():
    first = run({"backbone": "small", "fit": "squash"})
    second = run({"backbone": "small"}, start_from=first.name)
    assert read_adapter(Path("runs", second.name, "adapter.safetensors")).facts.fit == "squash"
    with pytest.raises(ConfigError, match=r"its model\.fit is squash, and this run's is pad"):
        run({"backbone": "small", "fit": "pad"}, start_from=first.name)


def test_a_site_and_an_adapters_own_backbone_take_the_fit_from_the_setting(tmp_path):
    asked = Experiment(name="e", sites=("a",), method=Choice(name="fedavg"), model=Model(backbone=TINY, fit="pad"))
    sent = Setting(experiment=asked, classes=("house", "tree"), fingerprint=backbone(fit="pad").fingerprint)
    arrived, resources = Setting.model_validate_json(sent.model_dump_json()), Resources(tmp_path / "cache")
    setting = agree(arrived, resources.features(arrived.experiment.model.backbone), resources.features)
    assert setting.with_backbone(Choice(name="tiny")) is setting
    other = setting.with_backbone(Choice(name="small")).features.backbone
    assert other.preprocess(Image.new("RGB", (96, 32), "white"))[0, 0, 0] < 0  # black


def test_a_backbone_that_cannot_do_it_is_refused():
    with pytest.raises(
        ConfigError, match=r"model\.fit: the backbone tests\.support\.toys:ToyBackbone cannot pad images"
    ):
        run({"backbone": "tests.support.toys:ToyBackbone", "fit": "pad"})
