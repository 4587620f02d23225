"""What release 0.11.0 stored for runs in int8 with reduced decoding, and for a review, opens whole.

`runs_of_0_11.tar.xz` is a folder in which commit ae4816b9 ran `logistic` twice, on a processor with AVX2 and without
bf16: to its end, and until it was interrupted after version 2 of 4. The backbone is the random ViT of
test_stored_folds.py. The pictures are JPEGs, most of them ten times the ViT's size. That commit also reviewed
reviewed.yaml, applied three answers, and reviewed it again. saved.csv has two more answers in the format of the page.
expected.json has what that commit said. The experiments and the page have relative paths. Lock files and the list of
near copies are left out.
"""

import csv
import json
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from safetensors.torch import load_file

import quorate
from tests.support.objectives import command
from tests.support.product import Evaluations, Features, OpenClip, read_journal
from tests.support.stored_samples import unpack


@pytest.fixture(autouse=True)
def expected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Any:
    unpack("runs_of_0_11.tar.xz", tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("quorate.compute.device.has_fast_bf16", lambda _: False)
    return json.loads(Path("expected.json").read_text())


@pytest.fixture
def int8() -> OpenClip:
    if torch.backends.cpu.get_cpu_capability() not in ("AVX2", "AVX512"):
        pytest.skip("int8 needs a processor with AVX2")
    return OpenClip(OpenClip.Params(weights="vit", precision="int8", reduced_decoding=True))


def test_the_cache_has_the_features_that_are_computed_now(int8: OpenClip, expected: Any) -> None:
    files = sorted(Path("images").rglob("*.jpg"))
    then, now = (Features(int8, Path(cache)).images(files) for cache in ("cache", "empty"))
    assert (int8.fingerprint, then.encodes, now.encodes) == (expected["fingerprint"], 0, 40)
    exact = Features(OpenClip(int8.params.model_copy(update={"precision": "fp32"})), Path("empty")).images(files)
    spread = (exact.features - exact.features.mean(dim=0)).norm()
    assert (then.features - now.features).norm() < 0.03 * spread  # other kernels round other numbers
    assert (now.features - exact.features).norm() < 1.1 * (then.features - exact.features).norm()


@pytest.mark.usefixtures("int8")
def test_a_finished_run_answers_as_it_did(expected: Any) -> None:
    result = quorate.load("finished")
    assert result.accuracy == expected["accuracy"]
    np.testing.assert_allclose(result.predict_proba(expected["images"]), expected["probabilities"], atol=1e-3)
    assert "none missing" in command("audit", "finished")


@pytest.mark.usefixtures("int8")
def test_an_interrupted_run_ends_as_in_its_release() -> None:
    command("run", "--resume", "interrupted")
    found, then = quorate.load("interrupted"), quorate.load("finished")
    assert (found.details.ledger, found.details.encodes) == (then.details.ledger, 0)
    reported = Evaluations(read_journal(Path("runs/interrupted"))).report(4)
    assert reported.final == then.details.accuracy.final
    assert then.details.trust.has_too_many_near_copies and found.accuracy is None
    tensors = load_file(found.adapter_file)
    for name, tensor in load_file(then.adapter_file).items():
        assert (tensors[name] - tensor).norm() <= 1e-4 * tensor.norm(), name  # processors round differently


def test_a_review_adds_the_saved_answers_to_the_checked_rows() -> None:
    review = ("review", "reviewed.yaml", "--to", "found")
    assert "of 37 labels, besides 2 that you have checked" in command(*review)
    said = command(*review, "--apply", "--saved", "saved.csv", "--set", "rounds.versions=1")
    assert "1 kept, 1 changed" in said
    with open("found.csv", encoding="utf-8-sig") as file:
        assert {row["path"]: row["label"] for row in csv.DictReader(file) if row["checked"]} == {
            "images/north/across/wrong.jpg": "down",
            "images/north/down/0.jpg": "down",
            "images/south/down/5.jpg": "",
            "images/south/across/3.jpg": "down",
            "images/south/across/4.jpg": "across",
        }
