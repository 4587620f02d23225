"""Results hold only what predicts, and a real federation deletes its sums at its end."""

import contextlib
import json
import shutil
from pathlib import Path

import pytest
import torch
import yaml

import quorate
from quorate import ConfigError
from quorate.orchestrator.audit.auditor import audit_folder
from quorate.orchestrator.storage import kept_versions
from quorate.orchestrator.storage.run_folder import read_split
from quorate.orchestrator.storage.snapshots import StoredRun
from tests.support import stored_format_11
from tests.support.hospitals import BACKBONE, SITES, Federation, Trouble, federated, painted
from tests.support.objectives import command
from tests.support.product import Commits, FileBlobs, KeptResults, read_adapter, unpack
from tests.support.toys import paint

OLD = "plain-logistic-finished"


def _tensors(file: Path) -> dict[str, torch.Tensor]:
    if file.suffix != ".pt2":
        return unpack(file.read_bytes())
    program = torch.export.load(file)
    return dict(program.state_dict) | dict(program.constants)


def _of_solver(*folders: Path) -> list[str]:
    """The tensors of a solver in all models and programs below these folders, of which there must be some."""
    files = [file for folder in folders for kind in ("safetensors", "pt2") for file in folder.rglob(f"*.{kind}")]
    assert files
    return [f"{file}: {name}" for file in files for name in _tensors(file) if "solver." in name]


def _bytes(*folders: Path) -> dict[Path, bytes]:
    return {file: file.read_bytes() for folder in folders for file in folder.rglob("*") if file.is_file()}


def _probabilities(model: str) -> list[dict]:
    return json.loads(command("predict", model, stored_format_11.IMAGE, "--json"))["images"]


def _simulate(name: str, **keys: object) -> dict:
    data = {"params": {"root": "images"}, "partition": {"name": "by_domain"}}
    values = {
        "name": name,
        "data": data,
        "model": "tiny",
        "method": "logistic",
        "use_all_labels": True,
        "rounds": {"versions": 3},
    }
    Path("file.yaml").write_text(yaml.safe_dump(values | {"evaluate": {"alone": False, "personal": False}} | keys))
    command("run", "file.yaml", "--name", name)
    return json.loads(Path("runs", name, "report.json").read_text())


def _tested(name: str) -> int:
    """How many images a simulation has tested on."""
    events = map(json.loads, Path("runs", name, "journal.jsonl").read_text().splitlines())
    described = next(event["facts"] for event in events if event["event"] == "described")
    return sum(split["test"] + split.get("cross_validated", 0) for split in described["clients"].values())


@pytest.fixture(scope="module")
def simulated(tmp_path_factory: pytest.TempPathFactory) -> Path:
    folder = tmp_path_factory.mktemp("first")
    with contextlib.chdir(folder):
        paint(folder / "images")
        _simulate("first")
        assert _of_solver(Path(".quorate/blobs/runs/first/models"))
    return folder


@pytest.fixture
def first(simulated: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A cross-validated simulation of 90 images, whose store has the candidates."""
    monkeypatch.chdir(shutil.copytree(simulated, tmp_path / "copy"))


@pytest.mark.usefixtures("first")
def test_no_result_holds_the_candidates_which_show_who_was_trained_on() -> None:
    command("export", "first@0", "--to", "early")
    command("delete", "first", "--keep-result", "--yes")
    command("export", "first", "--to", "exported")
    assert not _of_solver(Path("runs"), Path("early"), Path("exported"))
    exported = read_adapter(Path("exported/adapter.safetensors"))
    assert {name for name in exported.tensors if not name.startswith("familiar.")} == {"weight", "bias"}
    assert exported.facts.sha256 == quorate.load("first")._stored.adapter_sha256
    assert not audit_folder(Path("runs/first")).violations

    command("delete", "first", "--yes")
    _simulate("second", start_from="exported")
    assert _tested("second") == 0, "an export without its run is not tested on the images that it has learned"


@pytest.mark.usefixtures("first")
def test_a_later_run_tests_on_the_folds_only_while_the_store_has_their_models() -> None:
    _simulate("second", start_from="first")
    assert read_split(Path("runs/second")).folds == read_split(Path("runs/first")).folds
    assert _tested("second") == 90

    command("delete", "first", "--keep-result", "--yes")
    with pytest.raises(ConfigError, match="models of its folds"):
        quorate.load("first").report(pictures=True)
    shutil.copytree(paint(Path("more"), per_class=14), "images", dirs_exist_ok=True)
    report = _simulate("third", start_from="first")
    assert 0 < _tested("third") <= 3 * 3 * 4
    assert any("needs new images" in warning for warning in report["warnings"])


def test_an_old_run_gives_a_clean_export_and_stays_untouched(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    stored_format_11.open_simulations(["plain-logistic"], tmp_path, monkeypatch)
    stored_format_11.unpack(stored_format_11.SAMPLE, tmp_path, only=("exported",))
    assert _of_solver(Path("runs", OLD))
    assert any("adapter.pt2" in found for found in _of_solver(Path("exported")))
    before, expected = _bytes(Path("runs"), Path(".quorate/blobs")), _probabilities(OLD)

    command("export", OLD, "--to", "of-run")
    command("export", "exported", "--to", "of-export")
    for folder in map(Path, ("of-run", "of-export")):
        facts = read_adapter(folder / "adapter.safetensors").facts
        assert not _of_solver(folder)
        assert _probabilities(str(folder)) == expected
        assert facts.sha256 == json.loads((folder / "config.json").read_text())["sha256"]
        assert facts.sha256 in (folder / "README.md").read_text()
        assert facts.first_sha256 == read_adapter(Path("runs", OLD, "adapter.safetensors")).facts.sha256
    assert _bytes(Path("runs"), Path(".quorate/blobs")) == before

    command("delete", OLD, "--keep-result", "--yes")
    assert not _of_solver(Path("runs", OLD))
    assert _probabilities(OLD) == expected
    assert not audit_folder(Path("runs", OLD)).violations


def test_an_old_federation_keeps_its_sums_until_its_parties_delete_them(tmp_path, monkeypatch) -> None:
    stored = stored_format_11.open_sites("0.39", tmp_path, monkeypatch)
    stored.resume()
    commits = Commits("r", FileBlobs(Path("blobs")))
    assert commits.final().status == "finished"
    assert commits.get_server(commits.last())
    assert _of_solver(Path("north/.results"))

    monkeypatch.setenv("QUORATE_BLOBS", "file:elsewhere")
    command("delete", "r", "--keep-result", "--yes", "--data", "north.yaml")
    assert not _of_solver(Path("north/.results"))
    command("predict", "r", str(tmp_path / stored_format_11.IMAGE), "--data", "north.yaml", "--plugin", BACKBONE)


# --- real sites


@pytest.fixture
def sites(tmp_path: Path) -> Federation:
    return Federation(tmp_path, painted(tmp_path / "images"))


def _kinds(sites: Federation) -> set[str]:
    return {key.split("/")[2] for key in FileBlobs(sites.root / "blobs").keys("runs/r/")}


def test_a_finished_federation_has_only_models_that_predict(sites: Federation) -> None:
    outcome = sites.run(federated())
    commits = Commits("r", FileBlobs(sites.root / "blobs"))
    records = {"experiment.json", "final.json", "cleared.json", "journal", "setting", "versions"}
    assert _kinds(sites) == records | {"models"}
    for file in (sites.root / "blobs/runs/r/models").iterdir():
        assert {name for name in _tensors(file) if not name.startswith("familiar.")} == {"weight", "bias"}
    for site in SITES:
        kept = KeptResults(sites.root / site)
        assert kept.versions("r") == [0, 1, 2, 3]
        names = {name for file in kept.folder.rglob("*.safetensors") for name in _tensors(file)}
        assert {name for name in names if not name.startswith(("model/familiar.", "personal/"))} == {
            "model/weight",
            "model/bias",
        }
        assert kept_versions.snapshot(kept, "r", None, None).adapter().facts.sha256 == outcome.report.adapter_sha256
    assert {0, 3} <= set(StoredRun(commits).versions())
    assert StoredRun(commits).newest().adapter().facts.sha256 == outcome.report.adapter_sha256
    assert sites.run(federated()).report == outcome.report
    with pytest.raises(ConfigError, match="sums were deleted") as refused:
        sites.run(federated({"versions": 4}))
    assert "rounds.keep_sums" in refused.value.hint


def test_a_federation_that_keeps_its_sums_gets_more_versions(sites: Federation) -> None:
    sites.run(federated({"keep_sums": True}))
    assert sites.run(federated({"keep_sums": True, "versions": 4, "tolerance": 0})).report.version == 4
    assert not _of_solver(*(sites.root / site / ".results" for site in SITES))


def test_a_federation_that_can_be_resumed_keeps_its_sums(sites: Federation) -> None:
    sites.troubles = [Trouble("south", "train", 1)]
    assert sites.run(federated(pause_s=0)).report.status == "failed"
    commits = Commits("r", FileBlobs(sites.root / "blobs"))
    assert commits.get_server(commits.last())
    sites.come_back()
    assert sites.run(federated(pause_s=0), reopen=True).report.status == "finished"
    assert commits.cleared()


def test_a_site_that_is_offline_at_the_end_gets_the_model(sites: Federation) -> None:
    sites.troubles = [Trouble("south", "evaluate", 3)]
    outcome = sites.run(federated())
    kept = KeptResults(sites.root / "south")
    assert 3 not in kept.versions("r")
    assert not _of_solver(sites.root / "blobs/runs/r")
    sites.come_back()
    assert kept.runs() == ["r"]
    assert kept_versions.snapshot(kept, "r", None, None).adapter().facts.sha256 == outcome.report.adapter_sha256
