"""Runs of commit 4771cda and of releases 0.5 to 0.7 keep the defaults, the split and the features that they had.

`runs_of_*.tar.xz` is a folder in which that code ran each METHOD.yaml twice, with late updates: to its end, and until
it was interrupted after version 2 of 5. expected.json has what it said of the first. The tasks of 0.6 have
two clients each, with a blob for each update. The sample of 0.7 is from commit 99f64b2, and has personal models.
"""

import json
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner
from safetensors.torch import load_file

import quorate
from quorate.cli.audit import audit
from tests.support.stored_samples import restore_drawings, resume_until, unpack

pytestmark = pytest.mark.parametrize(
    ("release", "method"),
    [("4771cda", "fedclip"), ("4771cda", "fedavg"), ("4771cda", "gda"), ("0_5", "fedclip"), ("0_5", "logistic"),
     ("0_6", "fedavg"), ("0_7", "logistic")],
)  # fmt: skip


@pytest.fixture(autouse=True)
def stored(release: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    unpack(f"runs_of_{release}.tar.xz", tmp_path)
    restore_drawings(tmp_path / "cache")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))


def test_a_finished_run_says_and_predicts_what_it_did(method: str) -> None:
    expected = json.loads(Path("expected.json").read_text())[method]
    plugins = ["tests.toys:ToyBackbone", "tests.support.toys:ToyBackbone"]
    result = quorate.load(method, plugins=plugins)
    assert result.accuracy == expected["accuracy"]
    np.testing.assert_allclose(result.predict_proba("pictures/flat/blue/000.png"), expected["probabilities"], atol=1e-5)
    if "personal" in expected:
        own = quorate.load(method, client="client-0", plugins=plugins)
        np.testing.assert_allclose(own.predict_proba("pictures/flat/blue/000.png"), expected["personal"], atol=1e-5)


def test_an_interrupted_run_goes_on_by_name_and_by_file_and_ends_as_in_its_release(method: str) -> None:
    run = f"{method}-interrupted"
    resume_until(run, 3)
    quorate.run(f"{method}.yaml", name=run, verbose=False)
    found, then = quorate.load(run), quorate.load(method)
    assert (found.details.ledger, found.details.encodes) == (then.details.ledger, 0)
    assert CliRunner().invoke(audit, [run]).exit_code == 0
    tensors = load_file(found.adapter_file)
    for name, tensor in load_file(then.adapter_file).items():
        assert (tensors[name] - tensor).norm() <= 1e-4 * tensor.norm(), name  # processors round differently
