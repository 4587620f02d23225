"""A made-up set in its folder, and the programs that run there. `python -m benchmarks.timing.sets FOLDER` fills it."""
# ruff: noqa: PLC0415

import os
import shutil
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from itertools import product
from pathlib import Path

import click
import numpy as np
import yaml
from PIL import Image

from benchmarks.machine import ROOT
from benchmarks.peers.processes import wait_for
from benchmarks.timing.alternatives import SIGLIP
from quorate.infra.local.free_ports import free_port

QUORATE = (sys.executable, "-m", "quorate")
ALTERNATIVE = (sys.executable, "-m", "benchmarks.timing.alternatives")
EXPERIMENT, RUN = "experiment.yaml", "measured"
STARTS_WITHIN_S = 180.0

REAL_TOWER = "siglip"
"""The name of a tiny set that the recommended backbone really encodes."""

NEW_PICTURES = 16
"""In that set's folder `new`, which is also a site's. The server takes no more in a request."""


@dataclass(frozen=True)
class Measured:
    """seconds: on the clock. note: what else the row has found, such as an accuracy."""

    seconds: float
    note: str = ""


def once(call: Callable[[], object]) -> Measured:
    began = time.perf_counter()
    call()
    return Measured(time.perf_counter() - began)


@dataclass(frozen=True)
class Set:
    """folder: its name is IMAGES,CLASSES,OWNERS, or REAL_TOWER."""

    folder: Path

    @property
    def environment(self) -> dict[str, str]:
        return {"PYTHONPATH": str(ROOT), "QUORATE_CACHE": str(self.folder / "cache")}

    def prepare(self) -> None:
        """Fill the folder in another process, because a child's peak memory is at least that of its parent."""
        if not (self.folder / EXPERIMENT).exists():
            self.folder.mkdir(parents=True, exist_ok=True)
            self.execute(sys.executable, "-m", "benchmarks.timing.sets", str(self.folder))

    def forget(self, *names: str) -> None:
        """Delete what earlier commands have written."""
        for path in map(self.folder.joinpath, names):
            shutil.rmtree(path) if path.is_dir() else path.unlink(missing_ok=True)

    def execute(self, *command: str) -> Measured:
        """Run a program to its end, and note its peak memory. Raises ClickException."""
        began = time.perf_counter()
        process = self._start(*command)
        _, status, used = os.wait4(process.pid, 0)
        seconds = time.perf_counter() - began
        process.returncode = os.waitstatus_to_exitcode(status)
        if process.returncode:
            raise self._failure(command)
        return Measured(seconds, f"{used.ru_maxrss * 1024 / 1e9:.1f} GB")

    @contextmanager
    def server(self, *command: str) -> Iterator[int]:
        """The port of a server, which gets it as its last argument."""
        port = free_port()
        with self._start(*command, str(port)) as process:
            try:
                wait_for(lambda: process.poll() is not None or _listens(port), "the server listens", STARTS_WITHIN_S)
                if process.returncode is not None:
                    raise self._failure(command)
                yield port
            finally:
                process.terminate()

    def _start(self, *command: str) -> subprocess.Popen[bytes]:
        with (self.folder / "log").open("wb") as log:
            return subprocess.Popen(command, cwd=self.folder, env=os.environ | self.environment, stdout=log, stderr=log)

    def _failure(self, command: tuple[str, ...]) -> click.ClickException:
        return click.ClickException(f"{' '.join(command)} failed; see {self.folder / 'log'}")


def _listens(port: int) -> bool:
    with socket.socket() as probe:
        return not probe.connect_ex(("127.0.0.1", port))


def picture() -> Image.Image:
    """One that no cache has."""
    return Image.fromarray(np.random.default_rng().integers(256, size=(256, 256, 3), dtype=np.uint8))


def write_pictures(folder: Path, count: int) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for number in range(count):
        picture().save(folder / f"{number}.jpg")


def _fill_for_real_tower(folder: Path) -> None:
    import quorate

    for owner, name in product(("north", "south"), ("boat", "house")):
        write_pictures(folder / "data" / owner / name, 6)
    experiment = quorate.init(folder / "data", backbone=SIGLIP)
    (folder / EXPERIMENT).write_text(yaml.safe_dump(experiment), encoding="utf-8")


def _fill(folder: Path) -> None:
    """Write the set, its features for the alternatives, and what `init` proposes with the set's own tower."""
    import quorate
    from benchmarks import made_up
    from quorate.data.encoding._statistics import image_features

    images, classes, owners = map(int, folder.name.split(","))
    made_up.prepare(folder, [images // owners] * owners, classes)
    files = made_up.files(folder, *np.load(folder / made_up.LABELS))
    features = image_features(made_up.features_in(folder), with_statistics=True)
    np.save(folder / "features.npy", features.images(files).features.half().numpy())
    experiment = quorate.init(folder / "data")
    experiment["model"]["backbone"] = made_up.backbone(folder)
    quorate.check(experiment)  # it fills the cache of the search for copies, as a user's first check does
    (folder / EXPERIMENT).write_text(yaml.safe_dump(experiment), encoding="utf-8")


if __name__ == "__main__":
    given = Path(sys.argv[1])
    (_fill_for_real_tower if given.name == REAL_TOWER else _fill)(given)
