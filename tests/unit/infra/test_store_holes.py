"""Which object stores `quorate up --public` refuses."""

import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from quorate import ConfigError
from quorate.infra.local.store_holes import refuse_known_holes
from quorate.infra.site_access import UP_FOLDER, is_public
from tests.support.product import free_port
from tests.support.site_federation import command

Install = Callable[..., None]


@pytest.fixture
def install(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Install:
    """Leaves only a `weed` of each of these releases on the PATH, in this order."""
    monkeypatch.setattr(sys, "executable", str(tmp_path / "python"))

    def only(*releases: str) -> None:
        for release in releases:
            (tmp_path / release).mkdir()
            (tmp_path / release / "weed").write_text(f"#!/bin/sh\necho version 30GB {release} 1a2b3c linux amd64\n")
            (tmp_path / release / "weed").chmod(0o700)
        monkeypatch.setenv("PATH", ":".join(str(tmp_path / name) for name in (*releases, "empty")))

    return only


@pytest.mark.parametrize("releases", ["4.34", "4.100", "5.00", "4.44 4.18", "4.18", "4.18 4.33"])
def test_a_mended_seaweedfs_serves_and_so_does_that_of_conda_forge_where_there_is_none(
    install: Install, tmp_path: Path, releases: str
) -> None:
    install(*releases.split())
    assert refuse_known_holes(tmp_path, moves=False) is None


@pytest.mark.parametrize(
    ("releases", "cure"),
    [
        *((old, "4.34 or newer.*seaweedfs/releases") for old in ("3.99", "4.09", "4.17", "4.33", "unknown")),
        ("4.18 4.34", "4.18/weed has known holes.*4.34/weed is mended"),
        ("", "needs SeaweedFS.*conda install"),
    ],
)
def test_any_other_is_refused_with_the_cure(install: Install, tmp_path: Path, releases: str, cure: str) -> None:
    install(*releases.split())
    with pytest.raises(ConfigError, match=cure):
        refuse_known_holes(tmp_path, moves=True)


def test_a_folder_without_seaweedfs_is_refused_before_it_becomes_public_and_is_closed_to_other_users(
    install: Install, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install()
    monkeypatch.chdir(tmp_path)
    (UP_FOLDER / "minio").mkdir(parents=True)
    UP_FOLDER.chmod(0o755)  # as after a restore from a backup
    done = command("up", "--public", f"127.0.0.1:{free_port()}", "--listen", "127.0.0.1")
    assert isinstance(done.exception, ConfigError)
    assert "MinIO" in done.exception.message and "conda install" in done.exception.hint
    assert not is_public(UP_FOLDER)
    assert UP_FOLDER.stat().st_mode & 0o077 == 0


def test_a_store_on_minio_is_refused_unless_it_moves(install: Install, tmp_path: Path) -> None:
    install("4.44")
    (tmp_path / "minio").mkdir()
    with pytest.raises(ConfigError, match=r"MinIO.*--move-store"):
        refuse_known_holes(tmp_path, moves=False)
    refuse_known_holes(tmp_path, moves=True)


def test_a_folder_moves_its_store_before_it_becomes_public(
    install: Install, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    install("4.44")
    monkeypatch.chdir(tmp_path)
    moved: list[Path] = []
    monkeypatch.setattr("quorate.cli.up.move_to_seaweedfs", lambda folder, *_: moved.append(folder))  # as if stopped
    monkeypatch.setattr("quorate.infra.sites.gateway.haproxy", lambda: Path("haproxy"))
    (UP_FOLDER / "minio").mkdir(parents=True)
    mistyped = command("up", "--public", "127.0.0.1:port", "--listen", "127.0.0.1")
    assert isinstance(mistyped.exception, ConfigError) and not moved
    done = command("up", "--public", f"127.0.0.1:{free_port()}", "--listen", "127.0.0.1")
    assert (done.exception, moved) == (None, [UP_FOLDER])
    assert not is_public(UP_FOLDER)
