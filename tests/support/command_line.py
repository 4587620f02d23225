"""Runs commands as processes of their own, forked from one that has imported torch."""

import json
import os
import subprocess
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest
import yaml

from tests.support.toys import paint

ROOT = Path(__file__).parents[2]
SERVER = """
import json, os, sys, traceback
from quorate.orchestrator.api import launcher
from quorate.orchestrator.cli import app

def work(job):
    os.chdir(job["cwd"])
    os.environ.update(job["env"])
    for number, file in ((1, job["out"]), (2, job["err"])):
        os.dup2(os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC), number)
    sys.argv = ["quorate", *job["argv"]]
    code = 0
    try:
        app.main()
    except SystemExit as e:
        code = e.code or 0
    except BaseException:
        traceback.print_exc()
        code = 99
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(code)

for line in sys.stdin:
    pid = os.fork()
    if pid == 0:
        work(json.loads(line))
    print(os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]), flush=True)
"""


@dataclass(frozen=True)
class Said:
    """What a command left: exit code, stdout and stderr."""

    code: int
    out: str
    err: str


Quorate = Callable[..., Said]


def clean_environment() -> dict[str, str]:
    kept = {k: v for k, v in os.environ.items() if not k.startswith("QUORATE_")}
    return {**kept, "PYTHONPATH": str(ROOT), "COLUMNS": "120", "OMP_NUM_THREADS": "1"}


@pytest.fixture(scope="module")
def server() -> Iterator[subprocess.Popen[str]]:
    command = [sys.executable, "-W", "ignore", "-c", SERVER]
    with subprocess.Popen(command, stdin=-1, stdout=-1, text=True, env=clean_environment(), cwd=ROOT) as process:
        yield process
        assert process.stdin is not None
        process.stdin.close()


@pytest.fixture
def quorate(server: subprocess.Popen[str], tmp_path: Path) -> Quorate:
    assert server.stdin is not None and server.stdout is not None

    def ask(*argv: str, **env: str) -> Said:
        assert server.stdin is not None and server.stdout is not None
        files = {"out": str(tmp_path / "stdout.log"), "err": str(tmp_path / "stderr.log")}
        env = {"QUORATE_CACHE": str(tmp_path / "cache"), **env}
        server.stdin.write(json.dumps({"argv": argv, "cwd": str(tmp_path), "env": env, **files}) + "\n")
        server.stdin.flush()
        code = int(server.stdout.readline())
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
