"""Starts `quorate run` as a process that lasts long enough to be interrupted."""

import os
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import yaml

from tests.support.fork_server import Forked
from tests.support.toys import paint

ROOT = Path(__file__).parents[2]
RUN = [sys.executable, "-m", "quorate.cli.app", "run"]
WITHIN_S = 550.0
"""A process that has not ended by then hangs: on a busy machine 300 versions take a minute."""


class Run(Forked):
    """A command whose stderr a test reads while it runs."""

    def __init__(self, arguments: Sequence[str], env: dict[str, str], folder: Path) -> None:
        self._out = tempfile.TemporaryFile("w+")  # noqa: SIM115  `communicate` closes it
        read, write = os.pipe()
        self.stderr = os.fdopen(read)
        with os.fdopen(write, "w") as err:
            super().__init__([*RUN, *arguments], env, folder, self._out, err)

    def communicate(self) -> tuple[str, str]:
        """Its stdout and the rest of its stderr, once it has ended."""
        with self._out, self.stderr:
            try:
                said = self.stderr.read()
                self.wait()
            finally:
                self.kill()
            self._out.seek(0)
            return self._out.read(), said


def started(folder: Path, *arguments: str) -> Run:
    folder.mkdir(exist_ok=True)
    env = {**os.environ, "PYTHONPATH": str(ROOT), "QUORATE_CACHE": str(folder / "cache"), "QUORATE_BUS": "local:",
           "QUORATE_STATE": "file:state", "QUORATE_BLOBS": "file:blobs"}  # fmt: skip
    return Run(arguments, env, folder)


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
