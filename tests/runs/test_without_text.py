"""A backbone without a text tower trains, predicts and exports. Zero-shot appears nowhere."""

import json
import re
import runpy
import shutil
import sys
from pathlib import Path

import numpy as np
import pytest
import torch
import yaml
from PIL import Image

import quorate
from quorate import ConfigError, QuorateError
from quorate.learning.methods.fedclip import FedClip
from quorate.plugin import Backbone, Frozen, Plugin
from quorate.schemas.scores.noisy import NoisyCounts, NoisyScores
from quorate.use.open_model import open_model
from tests.support.hospitals import SITES, Federation
from tests.support.image_models import save_of_timm, save_of_transformers
from tests.support.product import Wanted, names, plan, read, run_folder
from tests.support.serving import served
from tests.support.site_federation import command
from tests.support.toys import COLOURS, paint

ZERO_SHOT = re.compile(r".{0,60}(?:zero.shot|without training).{0,60}", re.IGNORECASE)
NEED_TEXT = {"cca", "fedclip", "promptfl", "tripleplay", "zero_shot", "zoopfl"}
LINEAR = {"adapter": "linear"}
WITH_ANY_ADAPTER = {"feddf": {"adapters": {"all": LINEAR}}, "fedmd": {"adapters": {"all": LINEAR}}, "perada": LINEAR}


class MeanColour(Plugin, Backbone):
    """A plugin that has no `encode_texts`."""

    class Params(Frozen):
        pass

    fingerprint = "c" * 64
    dim = 12
    scale = 100.0

    def preprocess(self, image):
        return torch.tensor(np.array(image.resize((2, 2), Image.Resampling.BOX))).permute(2, 0, 1) / 128 - 1

    def encode_images(self, batch):
        return batch.flatten(1)


class OwnGate(FedClip):
    """It inherits no profile, and says nothing about texts."""

    @property
    def adapter_needs_text(self):
        return False


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("without-text"))
        patch.setenv("QUORATE_CACHE", str(Path("cache").absolute()))
        patch.setitem(sys.modules, "own", sys.modules[__name__])
        save_of_timm(Path("resnet"))
        paint(Path("images"), domains=SITES)
        yield


def experiment(method="logistic", weights="resnet", **changes):
    return {
        "data": {"params": {"root": "images"}, "partition": {"name": "by_domain"}},
        "model": {"backbone": {"name": "image_model", "params": {"weights": str(Path(weights).absolute())}}},
        "method": method,
    } | changes


def said(*words):
    done = command(*words)
    if done.exit_code:
        raise AssertionError(done.output) from done.exception
    return done.stdout if "--json" in words else done.output


def values_of_zero_shot(found, is_below=False):
    if isinstance(found, dict):
        return [n for key, own in found.items() for n in values_of_zero_shot(own, is_below or "zero_shot" in key)]
    if isinstance(found, list):
        return [n for own in found for n in values_of_zero_shot(own, is_below)]
    return [found] if is_below and found else []


def assert_no_zero_shot(run, *texts):
    said("report", run, "--html", f"{run}.html")
    said("export", run, "--to", f"{run}-export")
    page = re.sub(r"(?s)<(style|script).*?</\1>|<pre.*?</pre>", "", Path(f"{run}.html").read_text())
    texts += (page, said("report", run), said("report", run, "-v"), Path(f"{run}-export/README.md").read_text())
    assert [found for text in texts for found in ZERO_SHOT.findall(text) if "zero_shot_for_visitors" not in found] == []
    assert values_of_zero_shot(json.loads(Path("runs", run, "report.json").read_text())) == []


def test_the_commands_work_from_init_to_an_export_and_none_shows_zero_shot():
    texts = [said("init", "images", "--backbone", "resnet")]
    assert yaml.safe_load(Path("images.yaml").read_text())["model"]["backbone"]["name"] == "image_model"
    texts += [said("check", "images.yaml"), said("run", "images.yaml", "--name", "first")]
    texts += [said("run", "images.yaml", "--name", "second", "--set", "method=ridge")]
    texts += [said("compare", "first", "second"), said("evaluate", "first", "images")]
    assert_no_zero_shot("first", *texts)
    report = json.loads(Path("runs/first/report.json").read_text())
    assert report["accuracy"]["mean"] > 0.8 and report["benefit"]["mean"]["alone"] > 0.6
    with open_model(Wanted("first")) as opened, served(opened.classifier) as client:
        answer = client.post("/predict", content=Path("images", SITES[0], "blue/000.png").read_bytes())
    assert answer.json()["top"][0]["class"] == "blue"
    refused = command("search", "first", "images", "a red one")
    assert isinstance(refused.exception, ConfigError) and "no text tower" in str(refused.exception)


def test_labelling_goes_on_with_a_model_of_the_first_answers():
    archive, truth = Path("archive"), {}
    archive.mkdir()
    for number, file in enumerate(sorted(Path("images", SITES[0]).glob("*/*.png"))):
        truth[Path(shutil.copy(file, archive / f"{number}.png")).name] = file.parent.name
    first = quorate.next_images(archive, list(COLOURS), count=12, backbone="resnet")
    second = quorate.next_images(archive, answers={path: truth[path.name] for path in first}, count=6)
    assert len(second) == 6 and set(first).isdisjoint(second)


@pytest.mark.parametrize("save", [save_of_timm, save_of_transformers])
def test_an_export_predicts_like_the_run_without_its_weights(save, monkeypatch):
    name, image = save.__name__, Path("images", SITES[0], "amber/000.png")
    save(Path(name))
    asked = experiment("ridge", name)
    asked["model"]["backbone"]["params"]["size"] = 48
    quorate.run(asked, name=name, verbose=False)
    expected = json.loads(said("predict", name, str(image), "--json"))
    said("export", name, "--to", f"{name}-export", *(["--onnx"] if save is save_of_timm else []))
    shutil.rmtree(name)
    assert json.loads(said("predict", f"{name}-export", str(image), "--json")) == expected
    monkeypatch.setattr(sys, "argv", ["load.py", str(image)])
    monkeypatch.setattr(sys, "meta_path", sys.meta_path[:])
    program = runpy.run_path(f"{name}-export/load.py")
    assert program["classes"][torch.tensor(program["classify"](image)).argmax()] == "amber"


def test_sites_with_noise_send_counts_without_zero_shot(tmp_path):
    weights = str(Path("resnet").absolute())
    policy = {"protection": "noise", "backbones": [weights]}
    settings = {site: {"policy": policy, "classes": tuple(COLOURS)} for site in SITES}
    changes = {"sites": SITES, "privacy": {"epsilon": 8}, "rounds": {"versions": 4}}
    asked = read({"model": experiment()["model"], "method": "logistic"} | changes, "noisy", {})
    outcome = Federation(tmp_path, Path("images").absolute(), settings=settings).run(asked, name="noisy")
    run_folder.save(outcome, asked)
    scores = outcome.report.noisy_scores
    assert scores.sites == tuple(sorted(SITES)) and scores.zero_shot is None
    assert_no_zero_shot("noisy")


@pytest.mark.parametrize(("outcomes", "has_learned"), [((10, 90), True), ((64, 36), False)])
def test_noisy_scores_without_zero_shot_must_beat_guessing(outcomes, has_learned):
    scores = NoisyScores.of({"north": NoisyCounts(outcomes=outcomes, noise=1)}, ("a", "b", "c"))
    assert scores.accuracy.value == outcomes[1] / 100
    assert scores.has_learned == has_learned


@pytest.mark.parametrize(
    "changes",
    [
        *({"method": name} for name in sorted(NEED_TEXT | WITH_ANY_ADAPTER.keys())),
        {"method": {"name": "fedavg", "params": {"adapter": "residual"}}},
        {"method": "fedavg", "objective": "captions"},
    ],
    ids=str,
)
def test_what_needs_text_is_refused_before_any_weights_are_read(changes):
    with pytest.raises(ConfigError, match=r"no text tower.*CLIP"):
        plan(read(experiment(weights="absent") | changes, "r", {}))


def test_a_method_from_outside_that_needs_text_is_refused_too():
    with pytest.raises(QuorateError, match="no text tower"):
        quorate.run(experiment("own:OwnGate"), name="gate", verbose=False)


@pytest.mark.parametrize("name", sorted(set(names("quorate.learning.methods")) - NEED_TEXT - {"lora"}))
def test_every_other_method_learns(name):
    changes = {"model": "own:MeanColour", "rounds": {"versions": 6}, "evaluate": {"every": 0, "alone": False}}
    method = {"name": name, "params": WITH_ANY_ADAPTER.get(name, {})}
    if name in WITH_ANY_ADAPTER:
        changes["public"] = {
            "name": "folder",
            "params": {"root": str(paint(Path(name), domains=("a", "b", "c", "d")) / "d")},
        }
    if name == "clipped_logistic":
        changes["privacy"] = {"epsilon": 1000}
    assert quorate.run(experiment(method, **changes), name=name, verbose=False).accuracy > 0.7


def test_a_plugin_without_texts_can_be_named_as_the_backbone():
    result = quorate.run(quorate.init("images", backbone="own:MeanColour"), name="plugin", verbose=False)
    assert result.accuracy > 0.9
    assert result.zero_shot is None
