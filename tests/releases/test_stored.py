"""What the first release (commit 2845863) stored opens whole: finished and interrupted runs, a cache, an export.

`format1.tar.xz` is a folder in which that release ran two experiments on drawn pictures, was killed in the middle of
the second, and exported the first; `predicted.json` is what its `predict` said. Left out are the backbone's weights,
which the package holds too. A later format gets a sample of its own beside it; this one stays as it is.
"""

import json
import shutil
from pathlib import Path

import pytest
from safetensors.torch import load_file, save_file

from quorate.data.reading import class_folders as image_folders
from tests.support import embedded
from tests.support.command_line import Quorate, cli
from tests.support.product import Report
from tests.support.stored_samples import restore_drawings, resume_until, unpack
from tests.support.stranger import run_script
from tests.support.toys import experiment, paint

__all__ = ["cli"]

WEIGHTS = Path(__file__).parents[2] / "quorate" / "models" / "weights" / "tiny.safetensors"
ADAPTER = "568919b42bd66830de5a9f76e4f7366ea3fb6c05ddde438782ca0632b9149f88"


@pytest.fixture(autouse=True)
def stored(tmp_path: Path) -> Path:
    """The sample, as it was left."""
    unpack("format1.tar.xz", tmp_path)
    restore_drawings(tmp_path / "cache")
    weights = {name: t.float() for name, t in load_file(WEIGHTS).items()}
    save_file(weights, tmp_path / "exported" / "backbone" / "open_clip_model.safetensors")
    return tmp_path


def _probabilities(text: str) -> dict[str, dict[str, float]]:
    said = json.loads(text)
    return {i["image"]: {t["class"]: t["probability"] for t in i["top"]} for i in said["images"]}


def _same(text: str, stored: Path) -> None:
    found, then = _probabilities(text), _probabilities((stored / "predicted.json").read_text())
    assert found.keys() == then.keys() and len(then) == 2
    for image, classes in then.items():
        assert found[image] == pytest.approx(classes, abs=1e-3)


def test_runs_are_listed_shown_compared_and_audited(cli: Quorate) -> None:
    listed = {run["run"]: run for run in json.loads(cli("runs", "--json").out)}
    assert (listed["finished"]["status"], listed["finished"]["version"]) == ("finished", 3)
    assert (listed["interrupted"]["status"], listed["interrupted"]["version"]) == ("unfinished", 4)
    report = Report.model_validate(json.loads(cli("report", "finished", "--json").out)["report"])
    assert (report.version, report.adapter_sha256, len(report.ledger)) == (3, ADAPTER, 3)
    assert cli("report", "finished", "--html").code == 0
    assert cli("report", "finished", "--version", "2").code == 0
    assert cli("report", "interrupted").code == 0
    assert cli("compare", "finished", "finished", "--json").code == 0
    for run in ("finished", "interrupted"):
        said = cli("audit", run)
        assert said.code == 0, said


def test_an_interrupted_run_goes_on_by_its_name_and_with_its_own_experiment_file(
    cli: Quorate, stored: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(stored)
    monkeypatch.setenv("QUORATE_CACHE", str(stored / "cache"))
    resume_until("interrupted", 30)
    said = cli("run", "interrupted.yaml", "--name", "interrupted", "--json")
    assert said.code == 0, said
    report = Report.model_validate_json(said.out)
    assert (report.status, report.version) == ("finished", 60)
    said = cli("audit", "interrupted")
    assert said.code == 0, said


def test_a_result_is_used_as_before_and_its_experiment_runs_again_from_cached_features(
    cli: Quorate, stored: Path
) -> None:
    for adapter in ("runs/finished", "runs/finished/adapter.safetensors"):
        said = cli("predict", adapter, "pictures", "--json", QUORATE_CACHE="cache")
        assert said.code == 0, said
        _same(said.out, stored)
    assert cli("export", "finished", "--to", "again").code == 0
    said = cli("run", "runs/finished/experiment.yaml", "--json", QUORATE_CACHE="cache")
    report = Report.model_validate_json(said.out)
    assert (report.run, report.status, report.encodes) == ("finished-2", "finished", 0)


def test_an_export_works_with_and_without_quorate(cli: Quorate, stored: Path) -> None:
    said = cli("predict", "exported", "pictures", "--json")
    assert said.code == 0, said
    _same(said.out, stored)
    alone = run_script("exported/load.py", "pictures/boat.png", cwd=stored)
    assert alone.out.startswith("pictures/boat.png  boat 99."), alone


def test_a_run_that_took_train_and_test_for_domains_goes_on_with_its_clients(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    images = paint(tmp_path / "images", domains=("test", "train"))
    rounds = {"versions": 4, "in_flight": 2, "quorum": 2, "floor": 2}
    asked = experiment(images, rounds=rounds, evaluate={"every": 0, "alone": False})
    asked = asked.model_copy(update={"data": asked.data.model_copy(update={"hold_out": ()})})
    with monkeypatch.context() as before:
        before.setattr(image_folders, "part_named", lambda name: None)  # as the first release read folders
        _, last = embedded.stopped(asked, tmp_path, 1)
    assert last.descriptions[0].clients.keys() == {"test-0", "train-0"}
    shutil.rmtree(tmp_path / "cache" / "listings")  # which that release did not have
    report = embedded.run(asked, tmp_path).report
    assert (report.status, report.version) == ("finished", 4)
    assert {name: share.accepted for name, share in report.ledger.items()} == {"test-0": 4, "train-0": 4}
