"""Runs the program `quorate` in a test's folder: in this process (`cli`), or in a fork of its own (`quorate`)."""

import contextlib
import os
import signal
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from unittest.mock import patch

import click
import pytest
import yaml
from click.testing import CliRunner

from quorate.cli import app
from tests.support.fork_server import clean_environment, run
from tests.support.toys import paint

__all__ = ["Quorate", "Said", "assert_mistake", "clean_environment", "cli", "file", "images", "one_line", "quorate"]


@dataclass(frozen=True)
class Said:
    """What a command left: exit code, stdout and stderr."""

    code: int
    out: str
    err: str


Quorate = Callable[..., Said]


def one_line(said: Said, *codes: int) -> str:
    """The one printable line of an error with one of these exit codes, by default 2."""
    assert said.code in (codes or (2,)), said
    assert said.out == "" and "Traceback" not in said.err, said
    (line,) = said.err.splitlines()
    assert line.startswith("quorate: ") and line.isprintable() and len(line) < 2100, said
    return line


def assert_mistake(said: Said, *words: str, code: int = 2) -> None:
    """One line on stderr that holds the words, no traceback, nothing on stdout."""
    assert (said.code, said.out) == (code, ""), said
    (line,) = said.err.splitlines()
    assert line.startswith("quorate: ")
    for word in words:
        assert word in line


@pytest.fixture
def quorate(tmp_path: Path) -> Quorate:
    def ask(*argv: str, **env: str) -> Said:
        own = {"QUORATE_CACHE": str(tmp_path / "cache"), "PYTHONWARNINGS": "ignore", **env}
        done = run([sys.executable, "-m", "quorate", *argv], env=clean_environment() | own, cwd=tmp_path)
        return Said(done.returncode, done.stdout, done.stderr)

    return ask


@pytest.fixture
def cli(tmp_path: Path) -> Iterator[Quorate]:
    """Far quicker than a fork. It suits commands that start no worker or server, and import nothing from the folder."""

    def ask(*argv: str, **env: str) -> Said:
        own = {"QUORATE_CACHE": str(tmp_path / "cache"), "COLUMNS": "120", **env}
        with patch.dict(os.environ, own), patch.object(sys, "argv", ["quorate", *argv]), contextlib.chdir(tmp_path):
            done = CliRunner().invoke(click.Command("main", callback=app.main), catch_exceptions=False)
        return Said(done.exit_code, done.stdout, done.stderr)

    handler = signal.getsignal(signal.SIGTERM)
    yield ask
    signal.signal(signal.SIGTERM, handler)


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
        "evaluate": {"alone": False},
    }
    path = tmp_path / "toy.yaml"
    path.write_text(yaml.safe_dump(document))
    return path
