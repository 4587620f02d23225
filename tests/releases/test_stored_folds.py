"""What release 0.10.0 stored for a cross-validated run, and for a model that was adapted, opens whole.

`runs_of_0_10.tar.xz` is a folder in which commit 11a69db5 ran `logistic` with `use_all_labels` twice: to its end, and
until it was interrupted after version 2 of 5. The backbone is a random ViT with inner blocks and `precision: auto`, on
a processor without bf16. The pictures have stripes; some are JPEGs of six times the ViT's size. That commit exported
the first run, and adapted the export to the owner who was held out. `site/` is the folder of a site after another
cross-validated run, on the toy backbone. expected.json has what that commit said of them. The experiments have
relative paths. Lock files and the list of near copies are left out.
"""

import json
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from safetensors.torch import load_file

import quorate
from tests.support.objectives import command
from tests.support.product import OpenClip
from tests.support.site_federation import TOY
from tests.support.stored_samples import unpack

WHOSE = {"visitors": ("--variant", "visitors"), "north": ("--owner", "north-0")}
LEARNED = 3 * 3 * 15
"""Owners, classes and images of each."""


@pytest.fixture(autouse=True)
def expected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    unpack("runs_of_0_10.tar.xz", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("quorate.compute.device.has_fast_bf16", lambda _: False)
    return json.loads(Path("expected.json").read_text())


def assert_answers_as_before(model: str, whose: str, expected: Any) -> None:
    """Compare the probabilities, with the classes in alphabetical order, and the flags."""
    found = json.loads(command("predict", model, *expected["images"], *WHOSE.get(whose, ()), "--json"))["images"]
    ranks = [sorted(image["top"], key=lambda top: top["class"]) for image in found]
    then = expected["answers"][whose]
    np.testing.assert_allclose(
        [[top["probability"] for top in rank] for rank in ranks], then["probabilities"], atol=1e-3
    )
    for flag in ("unfamiliar", "unsure"):
        assert [image[flag] for image in found] == then[flag]


def test_a_finished_run_says_what_it_did(expected: Any) -> None:
    result = quorate.load("finished")
    assert (result.accuracy, result.alone, result.personal) == tuple(
        map(expected.get, ("accuracy", "alone", "personal"))
    )
    assert result.details.cross_validated == ("east-0", "north-0", "south-0")
    assert quorate.load("adapted").adaptation.model_dump(mode="json").items() >= expected["adaptation"].items()
    assert OpenClip(OpenClip.Params(weights="vit", precision="auto")).fingerprint == expected["fingerprint"]
    listed = {run["run"]: (run["status"], run["version"]) for run in json.loads(command("runs", "--json"))}
    assert listed == {"finished": ("finished", 5), "interrupted": ("unfinished", 2)}
    assert "cross-validated" in command("report", "finished")
    assert "none missing" in command("audit", "finished")


def test_each_model_answers_as_it_did_without_the_cache(expected: Any) -> None:
    shutil.rmtree("cache")
    for whose in ("owners", *WHOSE):
        assert_answers_as_before("finished", whose, expected)
    for whose in ("owners", "visitors"):
        assert_answers_as_before("exported", whose, expected)
    assert_answers_as_before("adapted", "adapted", expected)


@pytest.mark.parametrize("has_cache", [True, False])
def test_an_interrupted_run_ends_as_in_its_release(has_cache: bool) -> None:
    if not has_cache:
        shutil.rmtree("cache")
    command("run", "--resume", "interrupted")
    command("audit", "interrupted")
    found, then = quorate.load("interrupted"), quorate.load("finished")
    assert (found.details.ledger, found.details.encodes == 0) == (then.details.ledger, has_cache)
    assert (found.accuracy, found.alone, found.personal) == (then.accuracy, then.alone, then.personal)
    tensors = load_file(found.adapter_file)
    # Processors round differently. A feature that is encoded again may therefore move by a step of half precision.
    tolerance = 1e-4 if has_cache else 1e-3
    for name, tensor in load_file(then.adapter_file).items():
        assert (tensors[name] - tensor).norm() <= tolerance * tensor.norm(), name


def test_the_records_tell_which_images_a_model_has_learned() -> None:
    assert len(quorate.evaluate("finished", "images").seen.images) == LEARNED
    assert len(quorate.evaluate("adapted", "images/west").seen.images) == 15


def test_a_later_run_starts_with_the_same_folds_and_their_scores(expected: Any) -> None:
    changes = {"start_from": "finished", "seed": 3, "rounds": {"versions": 1}}
    shutil.copy("runs/finished/experiment.yaml", "later.yaml")
    later = quorate.run("later.yaml", name="later", evaluate={"alone": False, "personal": False}, **changes)
    assert later.details.change.mean.before == pytest.approx(expected["accuracy"])
    then, now = (json.loads(Path("runs", run, "split.json").read_text()) for run in ("finished", "later"))
    assert now["folds"] == then["folds"]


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
    assert len(json.loads(command("evaluate", "joint", "images", "--json", "--plugin", TOY))["seen"]["images"]) == 30
