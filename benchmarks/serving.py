"""The time and memory of `quorate serve` and `quorate predict`. Linux only. Each command prints its figures.

python -m benchmarks.serving latency MODEL IMAGES    an answer against the image tower alone
python -m benchmarks.serving overload MODEL          memory while 64 clients post 8 MB each, again and again
python -m benchmarks.serving stream MODEL            memory of predict over 50,000 files, in each form
"""

import io
import os
import statistics
import tempfile
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager, redirect_stdout
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from typing import Any, cast

import click
import numpy as np
import psutil
import torch
from PIL import Image

from benchmarks.machine import here
from quorate.cli.app import quorate
from quorate.learning.inference._from_bytes import pixels_of
from quorate.learning.inference.classifier import Classifier
from quorate.orchestrator.storage.model_lookup import Wanted
from quorate.pixels.decoding import decode, find_images
from quorate.use.open_model import open_model
from quorate.use.serving.app import make_app
from quorate.use.serving.predictor import Predictor
from quorate.use.serving.server import bound_socket, make_server
from quorate.use.serving.uploads import Limits

DEFAULTS = Limits(upload_bytes=32 * 10**6, requests=16, upload_s=30)
CLOCKS = {"processor": time.process_time, "wall": time.perf_counter}


@click.group()
def main() -> None:
    where = here()
    click.echo(f"{where.cpu}, {where.cores} cores, load {where.load:g}, {torch.get_num_threads()} torch threads")


@main.command()
@click.argument("model")
@click.argument("images")
@click.option("--count", default=20, help="Images, each measured twice.")
@click.option("--megapixels", type=float, help="Enlarge each image to a JPEG of this size first.")
def latency(model: str, images: str, count: int, megapixels: float | None) -> None:
    """Post each image, and pass it through the tower alone, in the order A B B A.

    The tower's time is that of the embedding of prepared pixels. The answer's includes the client, HTTP, decoding,
    inner blocks and the adapter. On a busy machine only the processor time is meaningful.
    """
    classifier, paths = _opened(model), find_images([images])[0]
    files = [_enlarged(path.read_bytes(), megapixels) for path in paths[:: max(1, len(paths) // count)][:count]]
    tower, answer = list[list[float]](), list[list[float]]()
    with _served(classifier) as port, closing(HTTPConnection("127.0.0.1", port)) as connection:
        for data in [files[0], *files]:
            pixels = cast(torch.Tensor, pixels_of(classifier, data))[None]
            alone, posted = (
                partial(classifier.features.backbone.encode_images, pixels),
                partial(_post, connection, data),
            )
            connection.close()  # the server may have closed it while it was idle
            first, second, third, fourth = _timed(alone), _timed(posted), _timed(posted), _timed(alone)
            tower += [first, fourth]
            answer += [second, third]
    click.echo(f"{len(files)} images, precision {classifier.features.backbone.image_variant or 'as stored'}")
    for i, clock in enumerate(CLOCKS):
        one, other = ([row[i] for row in rows[2:]] for rows in (tower, answer))  # the first image only warms up
        low, middle, high = statistics.quantiles([b / a for a, b in zip(one, other, strict=True)])
        means = f"tower {1000 * statistics.fmean(one):.0f} ms, answer {1000 * statistics.fmean(other):.0f} ms"
        click.echo(f"{clock}: {means}, ratio {sum(other) / sum(one):.3f} (pairs: {low:.2f}, {middle:.2f}, {high:.2f})")


@main.command()
@click.argument("model")
def overload(model: str) -> None:
    """Print the highest memory of this process in each of five rounds of 256 uploads."""
    data, statuses = _noise(np.random.default_rng(0), 256).ljust(8 * 10**6, b"\0"), Counter[int]()
    with _served(_opened(model)) as port, ThreadPoolExecutor(64) as pool:

        def upload(_: int) -> tuple[int, float]:
            with closing(HTTPConnection("127.0.0.1", port)) as connection:
                return _post(connection, data, (200, 503)), _memory_mb()

        click.echo(f"idle: {_memory_mb():.0f} MB")
        for _ in range(5):
            results = list(pool.map(upload, range(256)))
            statuses.update(status for status, _ in results)
            click.echo(f"{dict(statuses)}: at most {max(memory for _, memory in results):.0f} MB")


@main.command()
@click.argument("model")
@click.option("--count", default=50_000, help="Different images, 1,000 in each folder.")
def stream(model: str, count: int) -> None:
    """Print the highest memory in each fifth of the files. The first form fills an empty cache; the others read it."""
    with tempfile.TemporaryDirectory() as folder:
        os.environ["QUORATE_CACHE"], draw = f"{folder}/cache", np.random.default_rng(0)
        for i in range(count):
            path = Path(folder, "images", str(i // 1000), f"{i}.png")
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(_noise(draw, 8))
        for form in ([], ["--csv"], ["--json"]):
            began = time.process_time()
            with io.TextIOWrapper(cast(Any, sink := _Sink())) as out, redirect_stdout(out):
                quorate(["predict", model, f"{folder}/images", *form], standalone_mode=False)
            fifths = ", ".join(f"{part.max():.0f}" for part in np.array_split(np.array(sink.memory), 5))
            seconds = time.process_time() - began
            click.echo(f"{''.join(form) or 'text'}: {sink.writes:,} writes, {seconds:.0f} core-seconds, {fifths} MB")


class _Sink(io.RawIOBase):
    """An output that keeps only the memory of the process at each hundredth write."""

    def __init__(self) -> None:
        self.writes, self.memory = 0, list[float]()

    def writable(self) -> bool:
        return True

    def write(self, data: Any) -> int:
        self.writes += 1
        if self.writes % 100 == 0:
            self.memory.append(_memory_mb())
        return len(data)


def _opened(model: str) -> Classifier:
    with open_model(Wanted(model)) as opened:
        return opened.classifier


@contextmanager
def _served(model: Classifier) -> Iterator[int]:
    """The port of a server in this process."""
    with bound_socket("127.0.0.1", 0) as bound, closing(Predictor(model)) as predictor:
        server, port = make_server(make_app(predictor, DEFAULTS, "")), bound.getsockname()[1]
        bound.listen()
        thread = threading.Thread(target=server.run, args=([bound],))
        thread.start()
        try:
            yield port
        finally:
            server.should_exit = True
            thread.join()


def _post(connection: HTTPConnection, data: bytes, expected: tuple[int, ...] = (200,)) -> int:
    connection.request("POST", "/predict", data)
    response = connection.getresponse()
    body = response.read()
    if response.status not in expected:
        raise click.ClickException(f"{response.status}: {body.decode()}")
    return response.status


def _timed(work: Callable[[], object]) -> list[float]:
    """Seconds by each of the CLOCKS."""
    began = [clock() for clock in CLOCKS.values()]
    work()
    return [clock() - start for clock, start in zip(CLOCKS.values(), began, strict=True)]


def _enlarged(data: bytes, megapixels: float | None) -> bytes:
    if megapixels is None:
        return data
    height = round((megapixels * 1e6 * 3 / 4) ** 0.5)
    return _saved(decode(data).resize((height * 4 // 3, height)), "JPEG")


def _noise(draw: np.random.Generator, side: int) -> bytes:
    return _saved(Image.fromarray(draw.integers(0, 256, (side, side, 3), np.uint8)), "PNG")


def _saved(image: Image.Image, kind: str) -> bytes:
    file = io.BytesIO()
    image.save(file, kind)
    return file.getvalue()


def _memory_mb() -> float:
    """The resident memory of this process."""
    return psutil.Process().memory_info().rss / 1e6


if __name__ == "__main__":
    main()
