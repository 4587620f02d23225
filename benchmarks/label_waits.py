"""How long `quorate label` keeps its user waiting, among many cached images with features of SigLIP's size.

    python -m benchmarks.label_waits FOLDER [--images 100000]

The folder gets made-up images and their cache, about 1.7 GB. The table lists all images, so that each answer changes a
large file. A batch is timed as the page asks for it, with all that the session does for it.
"""

import os
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from statistics import median
from unittest import mock

import click
import numpy as np

from benchmarks import made_up
from quorate.data.encoding._statistics import image_features
from quorate.use.labelling import opening
from quorate.use.labelling.session import Session

CLASSES = 10

Times = list[tuple[float, float]]


@contextmanager
def timed(times: Times) -> Iterator[None]:
    """Add the seconds of the block: on the clock, and of the processor."""
    wall = time.perf_counter()
    cpu = time.process_time()
    yield
    times.append((time.perf_counter() - wall, time.process_time() - cpu))


def flat_archive(folder: Path, images: int) -> dict[str, str]:
    """Write `archive/` with a table that has no labels yet, and return the true class of each file."""
    made_up.prepare(folder, [images], CLASSES)
    files = made_up.files(folder, *np.load(folder / made_up.LABELS))
    if not (folder / "archive").exists():
        (folder / "archive").mkdir()
        for file in files:
            os.link(file, folder / "archive" / file.name)
    for hidden in (folder / "archive").glob(".labels.csv.*"):
        hidden.unlink()
    rows = "".join(f"{own.name},,\n" for own in files)
    (folder / "archive/labels.csv").write_text(f"path,label,selection\n{rows}", encoding="utf-8")
    return {file.name: file.parent.name for file in files}


def measure(session: Session, truth: dict[str, str], batches: int, times: dict[str, Times]) -> None:
    """Answer some batches. The accuracy is ready before the next one, as it is with a person who takes a minute."""
    for _ in range(batches):
        session.wait_for_accuracy()
        for image in session.asked:
            with timed(times["a key press"]):
                session.answer(image, truth[session.path(image).name])
        with timed(times["the next batch"]):
            session.batch()


@click.command()
@click.argument("folder", type=click.Path(path_type=Path))
@click.option("--images", default=100_000, show_default=True)
@click.option("--batches", default=25, show_default=True)
def main(folder: Path, images: int, batches: int) -> None:
    """Print the median and the longest time of each wait."""
    truth = flat_archive(folder, images)
    plain = made_up.features_in(folder)
    features = plain, image_features(plain, with_statistics=True)
    options = opening.Options(classes=sorted(set(truth.values())))
    names = ("reading the folder", "the first batch", "the other features", "the next batch", "a key press")
    times = {name: Times() for name in names}
    with ExitStack() as stack:
        stack.enter_context(mock.patch.object(opening, "features_for", return_value=features))
        with timed(times["reading the folder"]):
            session = stack.enter_context(opening.open_session(folder / "archive", options, folder / "cache"))
        with timed(times["the first batch"]):
            session.batch()
        with timed(times["the other features"]):
            while session.progress().is_encoding:
                time.sleep(0.1)
        measure(session, truth, batches, times)
    for name, own in times.items():
        wall, cpu = zip(*own, strict=True)
        click.echo(f"{name}: median {median(wall):.3f} s, longest {max(wall):.3f} s ({max(cpu):.3f} s of CPU)")


if __name__ == "__main__":
    main()
