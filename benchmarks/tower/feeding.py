"""How many images a second can reach a tower that costs nothing: `python -m benchmarks.tower.feeding`.

It needs no card. Other processes decode the files, as on a machine with many cores. More cores do not help the one
thread that feeds the tower, nor the Python in the other threads of its process. So their CPU times limit a card.
"""

import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import median
from typing import Any, cast
from unittest.mock import patch

import click
import torch

from benchmarks.encode import photos
from benchmarks.markdown import table
from quorate.api.training_time import USUAL_INPUT
from quorate.compute.tensors import keep_freed_memory
from quorate.data.encoding import features
from quorate.models._base import Backbone

TOWERS = {"takes bytes, as open_clip's": True, "takes floats, as a plugin's": False}


class FreeTower:
    """Has the input of SigLIP and the batch of a card, and computes nothing."""

    fingerprint = "ab" * 32
    dim = 768
    scale = 1.0
    image_batch = 64
    transform = USUAL_INPUT
    takes_bytes = False

    def __init__(self, *, takes_bytes: bool) -> None:
        self.takes_bytes = takes_bytes

    def encode_images(self, batch: torch.Tensor) -> torch.Tensor:
        return torch.ones(len(batch), self.dim)


class TimedFeatures(features.Features):
    """Adds up the CPU time of the thread that looks files up, claims them, and collects their pixels."""

    feeding_s = 0.0

    def _chunks(self, *arguments: Any) -> Iterator[Any]:
        began = time.thread_time()
        for chunk in super()._chunks(*arguments):
            self.feeding_s += time.thread_time() - began
            yield chunk
            began = time.thread_time()


@dataclass(frozen=True)
class Cost:
    """Seconds for each image. feeding_s, process_s: CPU time, without that of the decoding processes."""

    feeding_s: float
    process_s: float
    wall_s: float


def measure(tower: FreeTower, files: Sequence[Path], cache: Path) -> Cost:
    """Encode files that are not in the cache."""
    timed = TimedFeatures(cast(Backbone, tower), cache)
    began, used = time.perf_counter(), time.process_time()
    if timed.images(files, half=True).encodes != len(files):
        raise RuntimeError("not all images were encoded")
    seconds = timed.feeding_s, time.process_time() - used, time.perf_counter() - began
    return Cost(*(total / len(files) for total in seconds))


def rows(files: Sequence[Path], folder: Path, repetitions: int) -> Iterator[list[str]]:
    """The medians of each tower in images per second. The towers take turns, and the first turn is left out."""
    towers = [FreeTower(takes_bytes=takes_bytes) for takes_bytes in TOWERS.values()]
    turns = [
        [measure(tower, files, Path(tempfile.mkdtemp(dir=folder))) for tower in towers] for _ in range(1 + repetitions)
    ]
    for name, costs in zip(TOWERS, zip(*turns[1:], strict=True), strict=True):
        columns = zip(*((cost.feeding_s, cost.process_s, cost.wall_s) for cost in costs), strict=True)
        yield [name, *(f"{1 / median(seconds):,.0f}" for seconds in columns)]


@click.command(help=__doc__)
@click.option("--images", default=2048, type=click.IntRange(features.MANY_FILES), help="JPEG files in a task.")
@click.option("--side", default=224, help="Their pixels a side.")
@click.option("--repetitions", default=3)
def main(images: int, side: int, repetitions: int) -> None:
    torch.set_num_threads(1)  # as in a worker
    keep_freed_memory()
    with tempfile.TemporaryDirectory() as name, patch.object(features, "FEW_CORES", 0):
        files = photos(Path(name) / "files", images, side)
        heads = ["the tower", "limit of the feeding thread", "limit of its process on one core", "images/s here"]
        click.echo(table(heads, list(rows(files, Path(name), repetitions))))


if __name__ == "__main__":
    main()
