"""A run calibrates its model and sets its flags, and everything that uses the model gives the same ones."""

import json
import runpy
import shutil
import sys
from dataclasses import replace
from pathlib import Path

import numpy as np
import onnxruntime
import pytest
import torch
from PIL import Image

import quorate
from quorate import ConfigError
from quorate.use.export._self_check import _take_copied_modules
from quorate.workers.scoring._certifying import certifying_places, choosing_places
from tests.support.export_formats import assert_export_as_recorded
from tests.support.product import Logistic, read, read_adapter, read_owners
from tests.support.site_federation import TOY, Federation, command
from tests.support.small_runs import JOINT_ONLY

ROUNDS = {"versions": 6, "in_flight": 2, "quorum": 2, "floor": 2}


@pytest.fixture(scope="module", autouse=True)
def folder(tmp_path_factory):
    """Yellowish and bluish noise, with an overlap between the two."""
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(tmp_path_factory.mktemp("doubt"))
        draw = np.random.default_rng(0)
        for owner, (name, sign), number in (
            (o, c, n) for o in "ab" for c in (("amber", 1), ("blue", -1)) for n in range(150)
        ):
            colour = 140 + draw.normal(sign * 15, 11) * np.array([1, 0, -1]) + np.array([0, 60, 0])
            Path("images", owner, name).mkdir(parents=True, exist_ok=True)
            pixels = (colour + draw.normal(0, 12, (8, 8, 3))).clip(0, 255).astype(np.uint8)
            Image.fromarray(pixels).save(f"images/{owner}/{name}/{number}.png")
        Image.new("RGB", (8, 8)).save("black.png")
        yield


def run(backbone=TOY, **changes):
    data = {"params": {"root": "images"}, "partition": "by_domain"}
    asked = {
        "name": "r",
        "data": data,
        "model": {"backbone": {"name": backbone}},
        "method": "logistic",
        "rounds": ROUNDS,
        "use_all_labels": False,  # test_cross_validation.py has the flags of a run with folds
    }
    return quorate.run(
        asked | {"evaluate": {"error_rate": 0.1, "personal": True, "alone": False}} | changes, verbose=False
    )


@pytest.fixture(scope="module")
def validated_on():
    """By owner, the number of validation images that the method got in the run `result`."""
    return {}


@pytest.fixture(scope="module")
def result(validated_on):
    train = Logistic.train
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(Logistic, "train", lambda self, c: validated_on.update({c.name: len(c.val)}) or train(self, c))
        return run()


@pytest.fixture(scope="module")
def exportable():
    return run("tiny", evaluate={"error_rate": 0.2} | JOINT_ONLY)


def owners_of(result):
    asked = read(result.folder / "experiment.yaml", None, {})
    return asked, read_owners(asked.data, seed=asked.seed, cache=Path("cache"))


def test_the_report_has_what_the_model_says_about_the_test_images(result):
    found, confidences, flagged = result.details.reliability, [], []
    assert found.temperature > 1.2
    for name, owner in owners_of(result)[1].clients.items():
        files = [owner.images.paths[i] for i in owner.parts.test]
        answers = result.answers(files)
        sure = [a["class"] != file.parent.name for a, file in zip(answers, files, strict=True) if not a["unsure"]]
        assert found.answers[name].model_dump() == {"images": len(files), "answered": len(sure), "wrong": sum(sure)}
        assert 0 < len(sure) < len(files)
        confidences += [a["probability"] for a in answers]
        flagged += [a["unfamiliar"] for a in answers]
    assert found.confidence == pytest.approx(np.mean(confidences), abs=0.003)
    assert found.unfamiliar == pytest.approx(np.mean(flagged)) and found.unfamiliar < 0.05
    assert "keeps an error rate of 10 %" in result.verdicts[-1] and "new owner" in result.verdicts[-1]


def test_a_run_says_so_if_no_temperature_is_enough():
    result = run(method="zero_shot", rounds=ROUNDS | {"versions": 0}, evaluate=JOINT_ONLY)
    found, files = result.details.reliability, sorted(Path("images/a").glob("*/*.png"))
    assert found.temperature == 16 and found.accuracy + 0.1 < found.confidence < found.uncalibrated - 0.2
    assert result.predict_proba(files).max(axis=1).mean() == pytest.approx(found.confidence, abs=0.03)
    assert result.verdicts[-1].startswith("the probabilities mislead")


def test_no_image_both_chooses_and_certifies(result, validated_on):
    asked, owners = owners_of(result)
    for name, owner in owners.clients.items():
        choosing, certifying = choosing_places(owner, owners, asked).tolist(), certifying_places(owner, owners).tolist()
        assert sorted(choosing + certifying) == list(range(60)) and 15 < validated_on[name] == len(choosing) < 45
    assert result.details.reliability.certifying == 120 - sum(validated_on.values())


def with_patients(owners, patient_of):
    """patient_of: the number of the patient, by an owner and the place of an image."""

    def changed(owner):
        groups = tuple(f"patient {patient_of(owner, i)}" for i in range(len(owner.images)))
        return replace(owner, images=replace(owner.images, groups=groups))

    return replace(owners, clients={name: changed(owner) for name, owner in owners.clients.items()})


def patients_in_halves(owners, asked):
    """The patient of each image that chooses, and of each that certifies."""
    halves = [], []
    for owner in owners.clients.values():
        both = choosing_places(owner, owners, asked), certifying_places(owner, owners)
        for half, places in zip(halves, both, strict=True):
            half += [owner.images.groups[owner.parts.val[place]] for place in places]
    return halves


def test_a_patient_is_in_one_half_at_all_owners_and_certifies_with_one_image(result):
    asked, owners = owners_of(result)
    owners = with_patients(owners, lambda owner, i: list(owner.parts.val).index(i) % 20 if i in owner.parts.val else -1)
    choosing, certifying = patients_in_halves(owners, asked)
    assert sorted([*set(choosing), *certifying]) == sorted(f"patient {n}" for n in range(20)) and len(certifying) > 4
    fewer = replace(owners, clients={"b-0": owners.clients["b-0"].without(owners.clients["b-0"].parts.val[:40])})
    assert set(patients_in_halves(fewer, asked)[1]) == set(certifying)


def test_a_patient_with_a_training_image_certifies_nothing(result):
    asked, owners = owners_of(result)
    choosing, certifying = patients_in_halves(with_patients(owners, lambda _, i: i // 20), asked)
    assert 0 < len(choosing) < 120 and not certifying


def test_a_model_that_all_validation_images_chose_is_no_start_for_a_promise(result):
    plain = run(name="plain", rounds=ROUNDS | {"versions": 1}, evaluate=JOINT_ONLY)
    again = {"rounds": ROUNDS | {"versions": 0}, "evaluate": {"error_rate": 0.1} | JOINT_ONLY}
    with pytest.raises(ConfigError, match="may have chosen that model"):
        run(start_from=str(plain.folder), **again)
    later = run(name="later", start_from=str(result.folder), **again)
    assert later.details.reliability.answers == result.details.reliability.answers


def test_a_simulation_that_cannot_certify_does_not_begin():
    with pytest.raises(ConfigError, match=r"do not send with evaluate\.per_class: false"):
        run(evaluate={"error_rate": 0.1, "per_class": False})


def test_another_rate_needs_no_new_run(result):
    files = sorted(Path("images/a").glob("*/1?.png"))

    def answered(rate):
        other = quorate.load(result.folder, plugins=[TOY], error_rate=rate)
        return sum(not answer["unsure"] for answer in other.answers(files))

    assert 0 == answered(0.001) < answered(0.1) < answered(0.4) == len(files)
    said = command("predict", str(result.folder), "black.png", "--plugin", TOY, "--error-rate", "0.001").output
    assert "unsure of every image" in said and "2302 or more" in " ".join(said.split())
    with pytest.raises(ConfigError, match=r"write 0\.05 for 5 %"):
        answered(5)


def test_the_adapter_file_has_no_margins_and_so_only_its_own_rate(result):
    shutil.copyfile(result.adapter_file, "lone.safetensors")
    kept = read_adapter(Path("lone.safetensors")).facts.doubt.model_dump()
    assert all(isinstance(value, int | float) for value in kept.values())
    same, other = (
        command("predict", "lone.safetensors", "black.png", "--plugin", TOY, "--error-rate", rate)
        for rate in ("0.1", "0.2")
    )
    assert same.exit_code == 0 and "only the error rate 0.1" in str(other.exception)


def test_a_personal_model_notices_unfamiliar_images_and_promises_nothing(result):
    own = quorate.load(result.folder, client="a-0", plugins=[TOY])
    assert [(a["unfamiliar"], a["unsure"]) for a in own.answers(["black.png"])] == [(True, None)]
    with pytest.raises(ConfigError, match="no images were set aside"):
        quorate.load(result.folder, client="a-0", plugins=[TOY], error_rate=0.1).predict("black.png")


def test_another_method_is_calibrated_and_says_that_it_has_no_flag():
    other = run(method="gda", rounds=ROUNDS | {"versions": 1}, evaluate=JOINT_ONLY)
    assert other.details.reliability.confidence and other.answers("black.png")[0]["unfamiliar"] is None
    assert "no flag for unfamiliar" in command("predict", str(other.folder), "black.png", "--plugin", TOY).output
    with pytest.raises(ConfigError, match="one model for all owners"):
        run(method="perada")


def test_python_the_export_and_onnx_give_the_same_flags(exportable, monkeypatch, capsys):
    result = exportable
    files = [Path("black.png"), *sorted(Path("images/a").glob("*/1?.png"))]
    expected = [[answer[name] for answer in result.answers(files)] for name in ("unfamiliar", "unsure")]
    assert expected[0][0] and all(0 < sum(flags) < len(files) for flags in expected)
    folder = result.export("exported", onnx=True)
    assert_export_as_recorded(folder, "both flags")
    images = torch.stack([result.model.preprocess(file.read_bytes()) for file in files]).numpy()
    session = onnxruntime.InferenceSession(folder / "model.onnx")
    assert [flags.tolist() for flags in session.run(["unfamiliar", "unsure"], {"images": images})] == expected
    monkeypatch.setattr(sys, "argv", ["load.py", *map(str, files)])
    monkeypatch.setattr(sys, "path", sys.path[:])
    capsys.readouterr()
    runpy.run_path(str(folder / "load.py"))
    _take_copied_modules()
    lines = capsys.readouterr().out.splitlines()
    assert [[name in line.split() for line in lines] for name in ("unfamiliar", "unsure")] == expected
    assert json.loads((folder / "config.json").read_bytes())["flags"] == ["unfamiliar", "unsure"]
    card = (folder / "README.md").read_text(encoding="utf-8")
    assert all(words in card for words in ("uncalibrated", "error rate of 20 %", "For a new owner", "`flags.pt2`"))
    assert "`images` to `probabilities`, `unfamiliar`, `unsure`, image tower" in card


def test_a_program_that_expects_one_output_gets_an_onnx_model_without_the_flags(exportable):
    result, files = exportable, sorted(Path("images/a").glob("*/1?.png"))
    assert "add --onnx" in str(command("export", result.name, "--to", "single", "--single-output").exception)
    assert command("export", result.name, "--to", "single", "--onnx", "--single-output").exit_code == 0
    images = torch.stack([result.model.preprocess(file.read_bytes()) for file in files]).numpy()
    (probabilities,) = onnxruntime.InferenceSession("single/model.onnx").run(None, {"images": images})
    np.testing.assert_allclose(probabilities, result.predict_proba(files), atol=5e-3)
    assert json.loads(Path("single/config.json").read_bytes())["flags"] == ["unfamiliar", "unsure"]
    assert "`images` to `probabilities`, image tower" in Path("single/README.md").read_text(encoding="utf-8")


def sums_of(outcome):
    return {event.client for event in outcome.events if "doubt" in event.facts or "margins" in event.facts}


@pytest.mark.parametrize("policy", [{"per_class": False}, {"min_count": 2}])
def test_a_policy_keeps_the_sums_at_the_site(tmp_path, policy):
    outcome = Federation(tmp_path, policy=policy).run(
        method={"name": "logistic"}, evaluate={"error_rate": 0.5} | JOINT_ONLY
    )
    assert sums_of(outcome) == {"south"} and list(outcome.report.reliability.answers) == ["south"]
    assert outcome.report.reliability.left_out == ("north",)


def test_with_privacy_the_sums_stay_at_the_site_and_calibrate_its_copy(tmp_path, monkeypatch):
    private = {"privacy": {"epsilon": 8, "unit": "client", "clip": 1}, "evaluate": {"per_class": True}}
    outcome = Federation(tmp_path).run(**private)
    assert outcome.report.status == "finished" and not sums_of(outcome) and outcome.report.reliability is None
    monkeypatch.chdir(tmp_path / "north")
    assert read_adapter(quorate.load("r").adapter_file).facts.doubt
