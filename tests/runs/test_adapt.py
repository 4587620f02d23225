"""`quorate adapt` from an export and a folder of images to an export that every command takes."""

import json
import runpy
import shutil
import sys
from pathlib import Path

import numpy as np
import onnxruntime
import pytest
import torch
from PIL import Image

import quorate
from quorate import ConfigError, DataError
from quorate.infra.terminal.status_line import Status
from quorate.use.adapting import adaptation
from quorate.use.export._self_check import _take_copied_modules
from tests.support.mini_clip import save_with_inner_blocks
from tests.support.scenes import draw_scenes, scenes_experiment
from tests.support.site_federation import command

COLOURS = {"amber": (190, 130, 60), "blue": (60, 110, 190), "green": (70, 170, 90), "violet": (150, 40, 170)}
KNOWN = ("amber", "blue", "green")
STAIN = np.array([-70, -20, 90])
"""What the new site adds to each colour, so that amber looks blue."""


def draw(folder, per_class, classes=KNOWN, stain=0):
    random = np.random.default_rng(list(folder.encode()))
    for name in classes:
        Path(folder, name).mkdir(parents=True)
        for _ in range(per_class):
            pixels = (COLOURS[name] + random.normal(0, 8, 3) + stain + random.normal(0, 30, (8, 8, 3))).clip(0, 255)
            Image.fromarray(pixels.astype(np.uint8)).resize((32, 32)).save(
                f"{folder}/{name}/{random.bytes(6).hex()}.png"
            )
    return folder


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory):
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("adapt"))
        save_with_inner_blocks(Path("vit"))
        for owner in ("north", "south"):
            draw(f"images/{owner}", 30)
        draw("few", 5, stain=STAIN)
        draw("later", 10, stain=STAIN)
        yield


def trained(name, **changes):
    backbone = {"name": "open_clip", "params": {"weights": str(Path("vit").absolute()), "precision": "fp32"}}
    asked = {
        "data": {"params": {"root": "images"}, "partition": "by_domain"},
        "model": {"backbone": backbone, "inner_blocks": True},
        "method": "logistic",
        "rounds": {"versions": 4, "in_flight": 2, "quorum": 2, "floor": 2},
        "evaluate": {"every": 0, "alone": False},
    }
    return quorate.run(asked | changes, name=name, verbose=False)


@pytest.fixture(scope="module")
def joint():
    return trained("joint", evaluate={"error_rate": 0.3, "personal": True})


@pytest.fixture(scope="module")
def own(joint):
    quorate.adapt(joint, "few", to="own", verbose=False)


def accuracy(model, images="later"):
    return quorate.evaluate(model, images).scores.accuracy.value


def test_a_few_labels_mend_the_model_and_the_command_says_so(joint):
    said = command("adapt", "joint", "few", "--to", "mended").stdout
    assert accuracy("joint") < 0.7 and accuracy("mended") > 0.9
    check = quorate.load("mended").adaptation.check
    assert check.images == 15 and check.given.before == pytest.approx(accuracy("joint", "few"))
    assert f"the adapted model  {100 * check.given.after:5.1f} %" in said and "better than the original model" in said
    assert "then: quorate serve mended" in said
    assert max(map(len, said.splitlines())) <= 80


def test_the_result_has_no_flag_and_no_promise_of_its_parent_and_its_card_names_the_parent(own, joint):
    image = next(Path("later").rglob("*.png"))
    assert None not in joint.answers(image)[0].values()
    assert [quorate.load("own").answers(image)[0][flag] for flag in ("unfamiliar", "unsure")] == [None, None]
    assert not Path("own/flags.pt2").exists() and not Path("own/visitors").exists()
    card = Path("own/README.md").read_text(encoding="utf-8")
    assert "`joint@4`" in card and joint.details.adapter_sha256 in card and "images have no protection" in card
    assert json.loads(Path("own/config.json").read_bytes())["lineage"][0]["run"] == "joint"
    for option in (["--variant", "visitors"], ["--error-rate", "0.3"], ["--owner", "north-0"]):
        assert isinstance(command("predict", "own", "later", *option).exception, ConfigError)
    with pytest.raises(ConfigError, match="start from the original model, joint@4"):
        trained("next", start_from="own")


def test_evaluate_knows_the_images_of_the_run_and_of_the_adaptation(own):
    assert len(quorate.evaluate("own", "few").seen.images) == 15
    assert len(quorate.evaluate(shutil.copy("own/adapter.safetensors", "lone.safetensors"), "few").seen.images) == 15
    assert not quorate.evaluate("own", "later").seen.images
    assert quorate.evaluate("own", "images").seen.images == quorate.evaluate("joint", "images").seen.images != ()


def test_an_adapted_model_takes_a_new_class_and_works_without_quorate_and_without_the_run(own, monkeypatch, capsys):
    draw("more", 5, classes=("amber", "blue", "violet"), stain=STAIN)
    Path("vit").rename("gone")
    try:
        model = quorate.adapt("own", "more", to="again")
        files = sorted(Path(draw("all", 10, COLOURS, STAIN)).rglob("*.png"))
        expected = model.predict_proba(files)
        assert len(quorate.evaluate("again", "few").seen.images) == 15
        Path("again/patients.csv").write_text("names")
        assert not (model.export("with-onnx", onnx=True) / "patients.csv").exists()
    finally:
        Path("gone").rename("vit")
    assert model.classes == (*KNOWN, "violet") and model.adaptation.parent == "joint@4 (adapted)"
    assert (model.adaptation.new_classes, model.adaptation.unlabelled) == (("violet",), ("green",))
    assert "'violet' is a new class" in capsys.readouterr().err
    assert np.diag(expected.reshape(4, 10, 4).mean(axis=1)).min() > 0.5
    images = torch.stack([model.model.preprocess(file.read_bytes()) for file in files]).numpy()
    (found,) = onnxruntime.InferenceSession("with-onnx/model.onnx").run(None, {"images": images})
    np.testing.assert_allclose(found, expected, atol=5e-3)
    assert Path("with-onnx/README.md").read_text(encoding="utf-8").count("| `model.onnx` |") == 1
    monkeypatch.setattr(sys, "argv", ["load.py", str(files[-1])])
    monkeypatch.setattr(sys, "path", sys.path[:])
    runpy.run_path("again/load.py")
    _take_copied_modules()
    assert capsys.readouterr().out.split()[1] == "violet"


def test_one_image_changes_no_answer_and_is_too_few_to_compare(joint, capsys):
    model = quorate.adapt(joint, draw("single", 1, classes=["green"], stain=STAIN), to="one")
    files = sorted(Path("later").rglob("*.png"))
    assert model.predict(files) == joint.predict(files)
    assert model.adaptation.check is None and "too few images" in capsys.readouterr().err


@pytest.mark.parametrize("choice", [{"group": "visitors"}, {"client": "north-0"}], ids=["visitors", "personal"])
def test_any_model_of_a_run_can_be_the_parent(joint, choice, tmp_path):
    parent = quorate.load("joint", **choice)
    model = quorate.adapt(parent, "few", to=tmp_path / "own", verbose=False)
    assert accuracy(model) > accuracy(parent) + 0.2
    assert quorate.evaluate(model, "images").seen.images == quorate.evaluate(joint, "images").seen.images
    assert ("of the owner `north-0`" in (tmp_path / "own/README.md").read_text("utf-8")) == ("client" in choice)


def test_a_class_without_images_is_not_lost_and_the_command_says_what_it_still_takes(joint, capsys):
    model = quorate.adapt(joint, draw("two", 6, classes=["amber", "green"], stain=STAIN), to="without-blue")
    blue = sorted(Path("later/blue").iterdir())
    assert model.predict(blue) == joint.predict(blue) == ["blue"] * 10
    taken = model.predict(sorted(Path("two").rglob("*.png"))).count("blue")
    assert taken and f"still takes {taken} of your 12 images for blue" in capsys.readouterr().err


def test_another_method_is_adapted_too(tmp_path):
    parent = trained("fedclip", method="fedclip", model={"backbone": "tiny"})
    assert accuracy(quorate.adapt(parent, "few", to=tmp_path / "own", verbose=False)) > max(0.8, accuracy(parent))


def test_a_model_that_cannot_be_adapted_is_refused_with_the_cause(tmp_path):
    backbone = {"name": "open_clip", "params": {"weights": str(Path("vit").absolute())}}
    lora = {"name": "fedavg", "params": {"adapter": "lora"}}
    tower = trained("lora", method=lora, model={"backbone": backbone}, rounds={"versions": 0, "floor": 1})
    several = quorate.run(scenes_experiment(draw_scenes(tmp_path, 12), "multi_label", "fedavg", 0), verbose=False)
    for parent, cause in ((tower, "changes the image tower"), (several, "several labels per image")):
        with pytest.raises(ConfigError, match=cause):
            quorate.adapt(parent, "few", to=tmp_path / "own")
    assert not (tmp_path / "own").exists()


def test_wrong_too_many_and_truncated_images(joint, tmp_path, monkeypatch, capsys):
    with pytest.raises(ConfigError, match="exists already"):
        quorate.adapt(joint, "few", to="later")
    with pytest.raises(DataError, match="knows none of the classes"):
        quorate.adapt(joint, "few", to=tmp_path / "own", rename={name: f"not {name}" for name in KNOWN})
    damaged = next(Path(shutil.copytree("few", tmp_path / "few")).rglob("*.png"))
    damaged.write_bytes(damaged.read_bytes()[:200])
    assert quorate.adapt(joint, tmp_path / "few", to=tmp_path / "own").adaptation.images == 14
    assert damaged.name in capsys.readouterr().err
    twice = Path(shutil.copytree("few", tmp_path / "twice"))
    shutil.copy(next(twice.glob("amber/*")), twice / "blue" / "copy.png")
    with pytest.raises(DataError, match="the same file with two classes"):
        quorate.adapt(joint, twice, to=tmp_path / "other")
    monkeypatch.setattr(adaptation, "MOST_IMAGES", 14)
    with pytest.raises(DataError, match="at most 14 images"):
        quorate.adapt(joint, "few", to=tmp_path / "other")


def test_evaluate_names_both_models_and_leads_from_an_adapted_one_to_serve(own):
    done = command("evaluate", "own", "later", "--against", "joint")
    assert "first: joint@4 (adapted)" in done.stdout and "other: joint@4" in done.stdout
    assert done.stdout.endswith("  quorate serve own\n") and "quorate adapt" not in done.output
    assert "owners that trained it" in command("evaluate", "joint", "later").stderr


def test_serve_says_that_a_model_is_adapted(own, monkeypatch):
    monkeypatch.setattr("uvicorn.Server.run", lambda *_: None)
    assert "serving joint, version 4, adapted, at" in command("serve", "own", "--port", "0").stdout


def test_export_and_adapt_show_their_stage(joint, monkeypatch):
    shown, leave = [], Status.__exit__
    monkeypatch.setattr(Status, "__exit__", lambda self, *error: (shown.append(self.text), leave(self, *error))[1])
    command("export", "joint", "--to", "shown")
    command("adapt", "shown", "few", "--to", "shown-own")
    assert {"writing and checking the export", "writing and checking the adapted model"} <= set(shown)
    card = Path("shown/README.md").read_text(encoding="utf-8")
    assert "new owners without labels" in card and "figures for held-out owners" not in card


def test_the_help_says_which_variant_to_adapt():
    said = " ".join(command("adapt", "--help").stdout.split())
    assert "Usually leave out --variant" in said and "for new owners without labels" in said
