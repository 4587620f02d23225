"""What release 0.9.0 stored for a run with flags and an error rate, and what a site kept, opens whole.

`runs_of_0_9.tar.xz` is a folder in which commit 52043d5a ran `logistic` twice, on striped pictures and a random ViT
with four blocks: to its end, and until it was interrupted after version 2 of 5. It exported the first run. `site/` is
the folder of a site after another run, on the toy backbone. expected.json has what that commit said of them. The
experiments have relative paths. Lock files and the list of near copies are left out.
"""

import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from safetensors.torch import load_file

import quorate
from tests.support.objectives import command
from tests.support.site_federation import TOY
from tests.support.stored_samples import unpack

WHOSE = {"owners": (), "visitors": ("--variant", "visitors"), "north": ("--owner", "north-0")}


@pytest.fixture(autouse=True)
def expected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    unpack("runs_of_0_9.tar.xz", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    return json.loads(Path("expected.json").read_text())


def assert_answers_as_before(model: str, whose: str, expected: Any) -> None:
    """Compare the probabilities, with the classes in alphabetical order, and the flags."""
    found = json.loads(command("predict", model, *expected["images"], *WHOSE[whose], "--json"))["images"]
    ranks = [sorted(image["top"], key=lambda top: top["class"]) for image in found]
    then = expected["answers"][whose]
    np.testing.assert_allclose(
        [[top["probability"] for top in rank] for rank in ranks], then["probabilities"], atol=1e-3
    )
    for flag in ("unfamiliar", "unsure"):
        assert [image[flag] for image in found] == then[flag]


def test_a_finished_run_says_what_it_did(expected: Any) -> None:
    result = quorate.load("finished")
    assert (result.accuracy, result.personal) == (expected["accuracy"], expected["personal"])
    assert result.details.reliability.error_rate == 0.2
    listed = {run["run"]: (run["status"], run["version"]) for run in json.loads(command("runs", "--json"))}
    assert listed == {"finished": ("finished", 5), "interrupted": ("unfinished", 2)}
    assert "north" in command("report", "finished").partition("Images:")[2].partition("Did joining")[0]
    assert "none missing" in command("audit", "finished")


def test_each_model_of_a_run_and_of_its_export_answers_as_it_did(expected: Any) -> None:
    for whose in WHOSE:
        assert_answers_as_before("finished", whose, expected)
    for whose in ("owners", "visitors"):
        assert_answers_as_before("exported", whose, expected)


def test_an_interrupted_run_ends_as_in_its_release_and_encodes_no_image() -> None:
    command("run", "--resume", "interrupted")
    command("audit", "interrupted")
    found, then = quorate.load("interrupted"), quorate.load("finished")
    assert (found.details.ledger, found.details.encodes) == (then.details.ledger, 0)
    assert (found.personal, found.details.reliability.answers) == (then.personal, then.details.reliability.answers)
    tensors = load_file(found.adapter_file)
    for name, tensor in load_file(then.adapter_file).items():
        assert (tensors[name] - tensor).norm() <= 1e-4 * tensor.norm(), name  # processors round differently


def test_an_export_is_adapted() -> None:
    model = quorate.adapt("exported", "images/north", to="own", verbose=False)
    assert model.adaptation.parent == "finished@5" and model.classes == quorate.load("exported").classes
    scores = quorate.evaluate(model, "images/north", against="exported")
    assert scores.sha256 != scores.other.sha256
    assert scores.scores.accuracy.value > scores.other.scores.accuracy.value  # it has learned these images


def test_a_site_shows_and_uses_what_it_kept(expected: Any, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir("site")
    then = expected["site"]
    for name in ("runs", "ledger"):
        (found,), (before,) = json.loads(command(name, "--json")), then[name]
        assert {key: found[key] for key in before} == before
    answer = json.loads(command("predict", "joint", "images/flat/green/001.png", "--json", "--plugin", TOY))
    assert answer["sha256"] == then["sha256"]
    found = {top["class"]: top["probability"] for top in answer["images"][0]["top"]}
    assert found == pytest.approx(then["top"], rel=1e-2)
