"""One answer of `predict` and of `serve`, in int8 beside fp32: `python -m benchmarks.tower.answers IMAGES`.

It trains two short runs on IMAGES, and prints the CPU time of a loaded model. It needs a processor without bf16.
"""

import os
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, chdir
from functools import partial
from http.client import HTTPConnection
from pathlib import Path
from statistics import median

import click
import torch

import quorate
from benchmarks.photos.experiments import LAST_ONLY
from benchmarks.serving import _post, _served
from benchmarks.tower.parts import IMAGES
from benchmarks.tower.timing import QUORATE, in_turn
from quorate.pixels.decoding import find_images

REPETITIONS = 15
FP32 = "fp32"


def trained(images: Path, precision: str) -> quorate.Result:
    experiment = quorate.init(images, verbose=False) | {"use_all_labels": False, "evaluate": LAST_ONLY}
    experiment["model"]["backbone"]["params"]["precision"] = precision
    experiment["rounds"]["versions"] = 2
    return quorate.run(experiment, verbose=False)


def predict(result: quorate.Result, photo: bytes) -> None:
    """Random bytes after its end make the photograph unknown to the cache."""
    Path("new").write_bytes(photo + os.urandom(8))
    result.predict("new")


def post(port: int, photo: bytes) -> None:
    connection = HTTPConnection("127.0.0.1", port)
    _post(connection, photo)
    connection.close()


def show(work: str, ways: dict[str, Callable[[], None]]) -> None:
    for way in ways.values():
        way()
    row = in_turn(work, ways, REPETITIONS, time.process_time)
    click.echo(f"{work}: {median(row.seconds[QUORATE]):.2f} s, {1 / row.ratio(FP32):.2f} times as fast as in fp32")


@click.command(help=__doc__)
@click.argument("images", type=IMAGES)
def main(images: Path) -> None:
    torch.set_num_threads(1)
    photo = find_images([images])[0][0].read_bytes()
    with tempfile.TemporaryDirectory() as folder, chdir(folder), ExitStack() as servers:
        results = {QUORATE: trained(images, "int8"), FP32: trained(images, FP32)}
        show("predict", {name: partial(predict, result, photo) for name, result in results.items()})
        ports = {name: servers.enter_context(_served(result._classifier)) for name, result in results.items()}
        show("serve", {name: partial(post, port, photo) for name, port in ports.items()})


if __name__ == "__main__":
    main()
