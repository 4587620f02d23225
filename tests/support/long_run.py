"""Starts `quorate run` as a process that lasts long enough to be interrupted."""

import os
import subprocess
import sys
from pathlib import Path
from typing import Any

import yaml

from tests.support.toys import paint

ROOT = Path(__file__).parents[2]
RUN = [sys.executable, "-m", "quorate.orchestrator.cli.app", "run"]
WITHIN_S = 550.0
"""A process that has not ended by then hangs: on a busy machine 300 versions take a minute."""


def started(folder: Path, *arguments: str) -> "subprocess.Popen[str]":
    folder.mkdir(exist_ok=True)
    env = {**os.environ, "PYTHONPATH": str(ROOT), "QUORATE_CACHE": str(folder / "cache"), "QUORATE_BUS": "local:",
           "QUORATE_STATE": "file:state", "QUORATE_BLOBS": "file:blobs"}  # fmt: skip
    pipe = subprocess.PIPE
    return subprocess.Popen([*RUN, *arguments], cwd=folder, env=env, stdout=pipe, stderr=pipe, text=True)


def long(folder: Path, **changes: Any) -> Path:
    """An experiment of 300 versions, written into the folder."""
    images = {"name": "folder", "params": {"root": str(paint(folder / "images"))}}
    asked = {
        "name": "long", "method": {"name": "fedclip"},
        "model": {"backbone": {"name": "tests.support.toys:ToyBackbone"}},
        "data": {**images, "partition": {"name": "by_domain"}},
        "rounds": {"versions": 300, "in_flight": 3, "quorum": 3, "floor": 3, "max_staleness": 0, "grace_s": 0},
        "evaluate": {"every": 0}, **changes,
    }  # fmt: skip
    (folder / "long.yaml").write_text(yaml.safe_dump(asked))
    return folder / "long.yaml"
