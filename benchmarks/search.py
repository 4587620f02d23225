"""`python -m benchmarks.search MODEL IMAGE FOLDER`: the time of a search among many cached images.

A new FOLDER is filled with copies of IMAGE that differ in their last bytes, and with a cache that has a random feature
for each. Time does not depend on what features show, and encoding them would take hours.
"""

import os
import statistics
import subprocess
import sys
import time
import timeit
from collections.abc import Callable
from functools import partial
from pathlib import Path

import click
import faiss
import numpy as np

import quorate
from benchmarks.machine import here
from quorate.data.encoding.features import Features


@click.command(help=__doc__)
@click.argument("model")
@click.argument("image", type=Path)
@click.argument("folder", type=Path)
@click.option("--count", default=100_000, help="Images in a new folder.")
def main(model: str, image: Path, folder: Path, count: int) -> None:
    os.environ["QUORATE_CACHE"] = str(folder.absolute() / "cache")
    result, images = quorate.load(model), folder / "images"
    if not images.exists():
        fill(images, image, count, result._classifier._image_features)
    where, command = here(), [sys.executable, "-m", "quorate.cli", "search", model]
    click.echo(f"{where.cpu}, {where.cores} cores, load {where.load:g}")

    def search(among: Path) -> None:
        subprocess.run([*command, str(among), new_text()], check=True, capture_output=True)

    show("the command, the first time", partial(search, images), 1)
    show("the command, later", partial(search, images), 3)
    show("the command, among 100 images", partial(search, images / "0"), 3)
    show("Result.archive", partial(result.archive, images), 1)
    archive, query = result.archive(images), result.embed_texts(new_text())
    index = faiss.IndexFlatIP(query.shape[1])
    index.add(archive.vectors)
    found = [match.image for match in archive._best(archive.vectors @ query[0], 10)]
    assert found == [archive.paths[i] for i in index.search(query, 10)[1][0]]
    click.echo(f"vectors: {archive.vectors.shape}, {archive.vectors.nbytes / 1e6:.0f} MB")
    show("Archive.search with a new text", lambda: archive.search(new_text()), 20)
    show("of that, ranking", lambda: archive._best(archive.vectors @ query[0], 10), 20)
    show("the same ranking in FAISS's flat index", lambda: index.search(query, 10), 20)


def fill(folder: Path, image: Path, count: int, features: Features) -> None:
    content, random, rows = image.read_bytes(), np.random.default_rng(0), {}
    for number in range(count):
        file = folder / str(number // 100) / f"{number}{image.suffix}"
        file.parent.mkdir(parents=True, exist_ok=True)
        file.write_bytes(content + str(number).encode())
        rows[features._key(file)] = random.normal(size=features.backbone.dim).astype("<f2").tobytes()
    features._image_cache.write(rows)


def new_text() -> str:
    """A text that the cache does not have."""
    return f"two planes on runway {time.time_ns()}"


def show(name: str, work: Callable[[], object], times: int) -> None:
    seconds = timeit.repeat(work, "gc.enable()", number=1, repeat=times)
    click.echo(f"{name}: {statistics.median(seconds):.3f} s ({min(seconds):.3f} to {max(seconds):.3f}, n = {times})")


if __name__ == "__main__":
    main()
