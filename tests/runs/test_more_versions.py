"""A run that gets more versions ends like one that had them from the start."""

from pathlib import Path
from typing import Any

import pytest

import quorate
from quorate import ConfigError
from quorate.orchestrator.audit.auditor import audit_folder
from quorate.orchestrator.storage.more_versions import conflicts
from tests.support.api_experiments import asked
from tests.support.crashes import facts
from tests.support.embedded import run
from tests.support.product import Commits, FileBlobs, keys
from tests.support.small_runs import FEDBUFF, MODES, SLOW, small
from tests.support.toys import experiment, paint

REMEMBERS = {"aggregator": {"name": "ca2fl"}, "rounds": {**FEDBUFF, "staleness": "constant"}, "simulate": SLOW}


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("user") / "images")


@pytest.fixture
def folder(images: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The user's folder, with the finished run `mine` of two versions."""
    (tmp_path / "images").symlink_to(images)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("QUORATE_CACHE", str(images.parent / "cache"))
    quorate.run(asked(), name="mine", verbose=False)
    return tmp_path


@pytest.mark.parametrize("changes", [MODES["k of n"], MODES["groups"], REMEMBERS], ids=["k of n", "groups", "ca2fl"])
def test_it_ends_like_a_longer_run(changes: dict[str, Any], images: Path, tmp_path: Path) -> None:
    rounds = changes["rounds"] | {"min_updates": 0}  # or the shorter run would wait for slow owners at its end
    whole = small(images, **changes | {"rounds": rounds})
    fewer = small(images, **changes | {"rounds": rounds | {"versions": 3}})
    assert run(fewer, tmp_path / "r").report.version == 3
    assert facts(run(whole, tmp_path / "r")) == facts(run(whole, tmp_path / "whole"))


def test_a_refusal_names_a_new_parameter_without_its_section() -> None:
    known, changed = (experiment(method={"name": "fedavg", "params": params}) for params in ({}, {"lr": 0.5}))
    assert conflicts(known, changed) == ["method.params.lr"]


def test_the_same_call_with_more_versions_goes_on(folder: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (folder / "runs" / "mine" / "notes.txt").write_text("of the user")
    with pytest.raises(ConfigError, match=r"exists with another experiment, which differs in seed \("):
        quorate.run(asked(seed=1), name="mine", rounds={"versions": 4})
    result = quorate.run(asked(), name="mine", rounds={"versions": 4})
    assert "version 2: going on to version 4" in capsys.readouterr().err
    assert (result.details.version, result.folder) == (4, folder / "runs" / "mine")
    assert result.details.adapter_sha256 == quorate.run(asked(), rounds={"versions": 4}).details.adapter_sha256
    assert not audit_folder(result.folder).violations
    assert (result.folder / "notes.txt").exists()
    assert quorate.run(asked(), name="mine", rounds={"versions": 4}).details == result.details


def test_one_that_is_interrupted_on_its_way_does_not_count_as_ended(
    folder: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    def interrupt(progress: quorate.Progress) -> None:
        if progress.version == 3:
            raise KeyboardInterrupt

    with pytest.raises(KeyboardInterrupt):
        quorate.run(asked(), name="mine", rounds={"versions": 4}, callback=interrupt)
    assert quorate.run(asked(), name="mine", rounds={"versions": 4}).details.version == 4
    assert "has already ended" not in capsys.readouterr().err


def test_a_run_whose_store_was_emptied_says_so(folder: Path) -> None:
    commits = Commits("mine", FileBlobs(folder / ".quorate" / "blobs"))
    commits.blobs.delete(*commits.blobs.keys(keys.root("mine")))
    with pytest.raises(ConfigError, match="holds the result of a run that is not in the store any more"):
        quorate.run(asked(), name="mine", rounds={"versions": 4}, verbose=False)


def test_one_that_an_earlier_release_ended_may_lack_updates(images: Path, tmp_path: Path) -> None:
    two = small(images, **{**REMEMBERS, "rounds": {**FEDBUFF, "staleness": "constant", "versions": 2}})
    run(two, tmp_path)
    blobs = FileBlobs(tmp_path / "blobs")
    blobs.delete(*blobs.keys(keys.uploads("r", "updates")))
    with pytest.raises(ConfigError, match="cannot go on, because its last updates were deleted"):
        run(small(images, **REMEMBERS), tmp_path)
    assert Commits("r", blobs).final() is not None
