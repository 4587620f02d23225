"""`predict`, `export` and `start_from` take any stored version, also of a run that has not ended."""

import json
import shutil
from pathlib import Path

import pytest

import quorate
from quorate import ConfigError
from quorate.orchestrator.storage.snapshots import not_stored
from tests.support.embedded import stopped
from tests.support.site_federation import TOY, command
from tests.support.toys import experiment, paint

IMAGE = "images/flat/green/001.png"


def asked(versions: int, **changes):
    rounds = {"versions": versions, "in_flight": 2, "quorum": 2, "floor": 2, "max_staleness": 0}
    return experiment(Path("images").absolute(), rounds=rounds, evaluate={"alone": False}, **changes)


@pytest.fixture
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("QUORATE_BLOBS", f"file:{tmp_path / 'blobs'}")
    paint(tmp_path / "images", per_class=5)
    return tmp_path


def predicted(*words: str):
    said = command("predict", *words, IMAGE, "--json", "--plugin", TOY)
    return json.loads(said.stdout) if said.exit_code == 0 else str(said.exception)


def test_a_version_of_an_unfinished_run_is_the_result_of_a_run_that_ends_there(folder):
    stopped(asked(20), folder, 13)
    assert predicted("r")["version"] == 13 and not Path("runs").exists()
    assert predicted("r", "--version", "7").startswith("version 7 of run r is not stored (there are: 0, 5, 10, ")
    assert "has no best version" in predicted("r", "--best")
    short = quorate.run(asked(10), name="short", verbose=False)
    assert predicted("r", "--version", "10")["sha256"] == predicted("r@10")["sha256"] == short.details.adapter_sha256
    tenth = quorate.load("r", version=10, plugins=[TOY])
    assert (tenth.details.status, tenth.details.version, tenth.accuracy) == ("unfinished", 10, short.accuracy)
    quorate.load("r", version=10)
    assert (tenth.predict_proba(IMAGE) == short.predict_proba(IMAGE)).all()


def test_a_run_starts_from_a_version_and_keeps_it_when_the_store_loses_it(folder):
    stopped(asked(20), folder, 3)
    with pytest.raises(ConfigError, match=r"run r has not ended \(name a version, such as r@3\)"):
        quorate.run(asked(0), start_from="r", verbose=False)
    with pytest.raises(ConfigError, match="start_from: version 9 of run r is not stored"):
        quorate.run(asked(0), start_from="r@9", verbose=False)
    sha256 = predicted("r")["sha256"]
    for name in ("first", "second"):
        result = quorate.run(asked(0), name=name, start_from="r@3", verbose=False)
        assert result.details.adapter_sha256 == sha256 and not result.details.warnings  # so the split is on record
        shutil.rmtree("blobs/runs/r", ignore_errors=True)


def test_the_folder_of_a_run_serves_without_its_store_and_a_namesake_there_is_ignored(folder):
    result = quorate.run(asked(2), name="r", verbose=False)
    shutil.rmtree("blobs")
    stopped(asked(20, seed=1), folder, 3)
    assert predicted("r", "--version", "2")["sha256"] == result.details.adapter_sha256
    assert "version 3 of run r is not stored" in predicted("r", "--version", "3")
    assert "either a version or --best" in predicted("r", "--version", "2", "--best")
    assert "holds only version 2" in predicted(shutil.copy(result.adapter_file, "lone.safetensors"), "--version", "0")


def test_only_the_newest_version_has_the_personal_models_of_its_method(folder):
    stopped(asked(20, method={"name": "local_only"}), folder, 2)
    quorate.run(asked(2, method={"name": "local_only"}), name="short", verbose=False)
    assert predicted("r", "--owner", "flat-0")["sha256"] == predicted("short", "--owner", "flat-0")["sha256"]
    assert "at version 0 is not stored" in predicted("r", "--owner", "flat-0", "--version", "0")


def test_an_export_says_which_version_of_an_unfinished_run_it_is(folder):
    stopped(asked(20, model={"backbone": {"name": "tiny"}}), folder, 1)
    assert command("export", "r", "--version", "1", "--to", "made").exit_code == 0
    assert "Run r: unfinished, version 1" in Path("made/README.md").read_text()


def test_a_long_list_of_versions_is_shortened():
    assert (
        not_stored("r", 5, range(0, 1000, 10)).hint
        == "there are: 0, 10, 20, ..., 920, 930, 940, 950, 960, 970, 980, 990"
    )
