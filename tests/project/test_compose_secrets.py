"""The shell scripts of compose.yaml that keep the secrets and start Flower, run on a folder instead of volumes."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
import yaml

SERVICES = yaml.safe_load((Path(__file__).parents[2] / "compose.yaml").read_text())["services"]


@pytest.fixture
def volumes(tmp_path: Path) -> Path:
    for name in ("redis", "s3", "flower", "grafana", "bin"):
        (tmp_path / name).mkdir()
    (tmp_path / "bin/python").symlink_to(sys.executable)
    program = f'#!/bin/sh\nprintf %s "$FLOWER_BASIC_AUTH" >"{tmp_path}/login"\n'
    (tmp_path / "bin/quorate").write_text(program)
    (tmp_path / "bin/quorate").chmod(0o755)
    return tmp_path


def start(volumes: Path, **variables: str) -> str:
    """The log of one start."""
    script = "".join(SERVICES[name]["command"][-1] for name in ("secrets", "flower"))
    script = script.replace("$$", "$").replace("/secrets/", f"{volumes}/")
    env = {"PATH": f"{volumes / 'bin'}:{os.defpath}", **variables}
    return subprocess.run(["sh", "-c", script], env=env, capture_output=True, text=True, check=True).stdout


def test_the_log_shows_a_random_password_and_never_a_chosen_one(volumes: Path) -> None:
    log = start(volumes)
    assert f"password {(volumes / 'login').read_text().removeprefix('ops:')}\n" in log
    assert start(volumes) == log
    for variables in ({"FLOWER_PASSWORD": "my own"}, {}):
        assert "my own" not in start(volumes, **variables)
        assert (volumes / "login").read_text() == "ops:my own"
