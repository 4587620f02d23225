"""What release 0.22.0 stored opens whole. It is the last release before the folders moved.

`runs_of_0_22.tar.xz` is a folder in which commit 75b98e7b ran `logistic` with folds on the shapes, and exported it. A
second run names FedCLIP by its old import path, and was interrupted after version 2 of 4. expected.json has what that
commit said of both. Left out are the drawn images, lock files, and the backbone's weights, which the package holds too.
"""

import json
import tarfile
from pathlib import Path

import pytest
from safetensors.torch import load_file, save_file

import quorate
from quorate.models._bundled import WEIGHTS
from tests.support.isolation import share_drawings
from tests.support.objectives import command

pytestmark = pytest.mark.filterwarnings("ignore:.* is now quorate:DeprecationWarning")


@pytest.fixture(autouse=True)
def expected(tmp_path, monkeypatch):
    with tarfile.open(Path(__file__).with_name("runs_of_0_22.tar.xz")) as sample:
        sample.extraction_filter = getattr(tarfile, "data_filter", None)  # Python 3.11.3 and older have none
        sample.extractall(tmp_path)
    share_drawings(tmp_path / "cache")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    return json.loads(Path("expected.json").read_text())


def test_a_finished_run_says_what_it_did(expected):
    assert quorate.load("finished").accuracy == expected["accuracy"]
    listed = {run["run"]: (run["status"], run["version"]) for run in json.loads(command("runs", "--json"))}
    assert listed == {"finished": ("finished", 3), "interrupted": ("unfinished", 2)}
    assert "none missing" in command("audit", "finished")


@pytest.mark.slow
@pytest.mark.parametrize("model", ["finished", "exported"])
def test_a_run_and_its_export_answer_as_they_did(expected, model):
    weights = {name: t.float() for name, t in load_file(WEIGHTS / "tiny.safetensors").items()}
    save_file(weights, "exported/backbone/open_clip_model.safetensors")
    (image,) = json.loads(command("predict", model, "boat.png", "--json"))["images"]
    found, then = ({top["class"]: top["probability"] for top in ranks} for ranks in (image["top"], expected["top"]))
    assert found == pytest.approx(then, abs=1e-3)


@pytest.mark.slow
def test_a_run_with_an_old_plugin_name_ends_as_in_its_release_and_encodes_no_image(expected):
    report = json.loads(command("run", "--resume", "interrupted", "--json"))
    assert (report["status"], report["ledger"], report["encodes"]) == ("finished", expected["ledger"], 0)
    assert quorate.load("interrupted").accuracy == pytest.approx(expected["resumed"], abs=0.05)
    assert "none missing" in command("audit", "interrupted")
