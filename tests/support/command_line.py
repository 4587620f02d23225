"""Runs commands as processes of their own, forked from one that has imported torch."""

import json
import subprocess
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.support.fork_server import clean_environment

__all__ = ["Quorate", "Said", "clean_environment", "file", "images", "quorate", "server"]
from tests.support.toys import paint


@dataclass(frozen=True)
class Said:
    """What a command left: exit code, stdout and stderr."""

    code: int
    out: str
    err: str


Quorate = Callable[..., Said]


@pytest.fixture
def server(fork_server: subprocess.Popen[str]) -> subprocess.Popen[str]:
    return fork_server


@pytest.fixture
def quorate(fork_server: subprocess.Popen[str], tmp_path: Path) -> Quorate:
    assert fork_server.stdin is not None and fork_server.stdout is not None

    def ask(*argv: str, **env: str) -> Said:
        assert fork_server.stdin is not None and fork_server.stdout is not None
        files = {"out": str(tmp_path / "stdout.log"), "err": str(tmp_path / "stderr.log")}
        env = {"QUORATE_CACHE": str(tmp_path / "cache"), **env}
        fork_server.stdin.write(json.dumps({"argv": argv, "cwd": str(tmp_path), "env": env, **files}) + "\n")
        fork_server.stdin.flush()
        code = int(fork_server.stdout.readline())
        return Said(code, Path(files["out"]).read_text(), Path(files["err"]).read_text())

    return ask


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return paint(tmp_path_factory.mktemp("toy") / "images", per_class=5)


@pytest.fixture
def file(images: Path, tmp_path: Path) -> Path:
    """An experiment on toy images that ends at version 1."""
    document = {
        "name": "toy",
        "data": {"params": {"root": str(images)}, "hold_out": ["striped"], "partition": {"name": "by_domain"}},
        "model": {"backbone": {"name": "tests.support.toys:ToyBackbone"}},
        "method": {"name": "fedclip"},
        "rounds": {"versions": 1, "in_flight": 2, "quorum": 2, "floor": 2, "retries": 0},
    }
    path = tmp_path / "toy.yaml"
    path.write_text(yaml.safe_dump(document))
    return path
