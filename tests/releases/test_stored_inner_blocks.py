"""What release 0.8.0 stored for a run with inner blocks and personal models opens whole.

`runs_of_0_8.tar.xz` is a folder in which commit 348cb2d ran `logistic` twice, on striped pictures and a random ViT with
four blocks: to its end, and until it was interrupted after version 2 of 5. It exported the first run, and
expected.json has what it said of it. Lock files are left out.
"""

import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from click.testing import CliRunner
from safetensors.torch import load_file

import quorate
from tests.support.product import quorate as program
from tests.support.stored_samples import unpack

WHOSE = {"owners": {}, "visitors": {"group": "visitors"}, "north": {"client": "north-0"}}


@pytest.fixture(autouse=True)
def expected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    unpack("runs_of_0_8.tar.xz", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    return json.loads(Path("expected.json").read_text())


def command(*words: str) -> str:
    done = CliRunner().invoke(program, words, catch_exceptions=False)
    assert done.exit_code == 0, done.output
    return done.stdout


def predicted(*words: str) -> list[list[float]]:
    """The probabilities of `quorate predict`, with the classes in alphabetical order."""
    images = json.loads(command("predict", *words, "--json"))["images"]
    return [[top["probability"] for top in sorted(image["top"], key=lambda top: top["class"])] for image in images]


def test_a_finished_run_says_what_it_did(expected: Any) -> None:
    result = quorate.load("finished")
    assert (result.accuracy, result.personal) == (expected["accuracy"], expected["personal"])
    for found, then in zip(result.questions, expected["questions"], strict=True):
        assert {key: found[key] for key in then} == pytest.approx(then)
    assert "\nnorth " in command("report", "finished", "--verbose")
    command("audit", "finished")


@pytest.mark.parametrize("whose", WHOSE)
def test_each_model_of_a_run_predicts_what_it_did(whose: str, expected: Any) -> None:
    found = quorate.load("finished", **WHOSE[whose]).predict_proba(expected["images"])
    np.testing.assert_allclose(found, expected["probabilities"][whose], atol=1e-4)


@pytest.mark.parametrize(("whose", "options"), [("owners", ()), ("visitors", ("--variant", "visitors"))])
def test_an_export_predicts_what_its_run_did(whose: str, options: tuple[str, ...], expected: Any) -> None:
    found = predicted("exported", *expected["images"], *options)
    np.testing.assert_allclose(found, expected["probabilities"][whose], atol=1e-3)


def test_an_export_is_adapted() -> None:
    model = quorate.adapt("exported", "images/north", to="own", verbose=False)
    assert model.adaptation.parent == "finished@5" and model.classes == quorate.load("exported").classes
    scores = quorate.evaluate(model, "images/north", against="exported")
    assert scores.sha256 != scores.other.sha256 and scores.scores.accuracy.value > 0.9


def test_a_finished_run_is_exported_again(expected: Any) -> None:
    command("export", "finished", "--to", "again")  # which checks its load.py
    np.testing.assert_allclose(predicted("again", *expected["images"]), expected["probabilities"]["owners"], atol=1e-3)


def test_an_interrupted_run_ends_as_in_its_release() -> None:
    command("run", "--resume", "interrupted")
    command("audit", "interrupted")
    found, then = quorate.load("interrupted"), quorate.load("finished")
    assert (found.details.ledger, found.details.encodes) == (then.details.ledger, 0)
    assert found.personal == then.personal
    tensors = load_file(found.adapter_file)
    for name, tensor in load_file(then.adapter_file).items():
        assert (tensors[name] - tensor).norm() <= 1e-4 * tensor.norm(), name  # processors round differently
