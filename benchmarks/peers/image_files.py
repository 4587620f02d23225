"""Images per second from JPEG files to features, beside a plain loop over open_clip's model with a DataLoader of torch.

Also how decoding scales with the cores, and what the machine allows. All is measured in turn, several times.
"""

import os
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from functools import partial
from math import inf
from multiprocessing import get_context
from pathlib import Path
from statistics import median
from typing import Any

import numpy as np
import torch
from PIL import Image
from torch.utils.data import DataLoader, Dataset

from benchmarks.encode import photos
from benchmarks.markdown import place, table
from benchmarks.peers.comparison import QUORATE, Part, Row
from quorate.schemas.base import Choice, Frozen
from quorate.workers.data.features import Features
from quorate.workers.models import _export
from quorate.workers.pixels.decoding_processes import DecodingProcesses, read_fastest
from quorate.workers.pixels.image_transform import ImageTransform
from quorate.workers.plugins import load
from quorate.workers.tensors import keep_freed_memory

IMAGES, SIDE = 1000, 500
"""JPEG files, and their pixels a side."""
TOWER, BATCH = "small", 64
"""The bundled CLIP that makes the features, and images in a batch of the peer."""
SIZE = 224
"""Pixels a side after decoding, where only that is measured."""
TURNS, SLICES, SLICE = 5, 8, 200
"""Repetitions of the whole way; those of decoding, and images in each: a shared machine changes its speed by the
second, so what is compared must follow closely."""

OPEN_CLIP = "open_clip"
ONE_CORE, ALL_CORES = "decode, one core", "decode, all cores"
PILLOW = "decode, one core, Pillow"
PROGRAM, PROGRAMS = "decode, a program", "decode, a program for each core"
"""The last two share nothing: they show what the machine allows."""

SCALING, PER_CORE = 1.8, 400
"""The goals: times as fast on two cores as on one, and images per second that one core decodes."""


class Run(Frozen):
    """One measurement. rate: images per second."""

    work: str
    rate: float


class ImageFiles(Part):
    """All runs, in the order in which they were."""

    runs: tuple[Run, ...]

    def rows(self) -> list[Row]:
        """The line of the table at the top of the page."""
        seconds = {work: [IMAGES / rate for rate in self.rates(work)] for work in (QUORATE, OPEN_CLIP)}
        return [Row.of(f"{IMAGES:,} image files to features", "s", seconds, 1 / 1.2)]

    def rates(self, work: str) -> list[float]:
        """Images per second in each repetition."""
        return [run.rate for run in self.runs if run.work == work]

    def times(self, work: str, other: str) -> float:
        """The median over the repetitions of how many times as fast one work is as another."""
        return median(a / b for a, b in zip(self.rates(work), self.rates(other), strict=True))


class Files(Dataset[torch.Tensor]):
    """Image files as open_clip's transform prepares them."""

    def __init__(self, paths: Sequence[Path], preprocess: Callable[[Image.Image], torch.Tensor]) -> None:
        self.paths, self.preprocess = paths, preprocess

    def __len__(self) -> int:
        return len(self.paths)

    def __getitem__(self, index: int) -> torch.Tensor:
        return self.preprocess(Image.open(self.paths[index]))


def measure(_: dict[str, Path], images: int = IMAGES, turns: int = TURNS, slices: int = SLICES) -> tuple[Run, ...]:
    """Everything, on files in a temporary folder."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as name:
        folder = Path(name)
        paths = photos(folder / "images", images, SIDE)
        ways = _to_features(paths, folder)
        found = [_timed(work, paths, way) for _ in range(turns) for work, way in ways.items()]
        return *found, *_decoding(paths[:SLICE], slices)


def _to_features(paths: Sequence[Path], folder: Path) -> dict[str, Callable[[], object]]:
    """The two ways, open_clip's with its fastest number of loader processes. Raises RuntimeError if they disagree."""
    import open_clip  # noqa: PLC0415  (it takes seconds)

    tower = load("quorate.workers.models", Choice(name=TOWER))
    _export.write(tower, folder / "tower")
    model, preprocess = open_clip.create_model_from_pretrained(f"local-dir:{folder / 'tower'}")
    theirs = partial(_peer, model.eval(), Files(paths, preprocess))
    best = max(range(len(_cores()) + 1), key=lambda count: _timed("", paths, partial(theirs, count)).rate)

    def ours() -> torch.Tensor:
        with tempfile.TemporaryDirectory(dir=folder) as cache:
            return Features(tower, Path(cache)).images(paths).features

    expected = theirs(best)
    apart = float(((ours() - expected).norm(dim=1) / expected.norm(dim=1)).max())
    if apart > 1e-3:  # more than the rounding to half precision
        raise RuntimeError(f"the features differ by {apart}")
    return {QUORATE: ours, OPEN_CLIP: partial(theirs, best)}


def _peer(model: Any, files: Files, processes: int) -> torch.Tensor:
    """The features of all files, as a plain loop computes them."""
    with torch.no_grad():
        batches = DataLoader(files, batch_size=BATCH, num_workers=processes)
        return torch.cat([model.encode_image(batch) for batch in batches])


def _decoding(paths: Sequence[Path], slices: int) -> Iterator[Run]:
    """Decode the same files in each way, again and again, with all processes started before."""
    from open_clip import OPENAI_DATASET_MEAN, OPENAI_DATASET_STD, image_transform  # noqa: PLC0415

    cores, theirs = len(_cores()), image_transform(SIZE, is_train=False)
    ours = ImageTransform(SIZE, False, "bicubic", OPENAI_DATASET_MEAN, OPENAI_DATASET_STD)
    if not np.array_equal(ours.scaled(read_fastest(paths[0], ours)[1]), theirs(Image.open(paths[0])).numpy()):
        raise RuntimeError("the pixels differ")
    with (
        DecodingProcesses(compile_after_s=0) as compiled,
        DecodingProcesses(compile_after_s=inf) as plain,
        ThreadPoolExecutor(1) as one,
        ThreadPoolExecutor(cores) as all_,
    ):

        def read(path: Path, processes: DecodingProcesses = compiled) -> None:
            ours.scaled(processes.read_resized(path, ours)[1])

        with _one_core():  # its thread and processes stay on this core
            list(one.map(read, paths, [compiled, plain]))
        list(all_.map(read, paths))
        with get_context("spawn").Pool(cores) as programs:
            work = [(paths, ours)] * cores
            programs.starmap(decode_here, work, 1)
            for _ in range(slices):
                yield _timed(PILLOW, paths, lambda: list(one.map(partial(read, processes=plain), paths)))
                yield _timed(ONE_CORE, paths, lambda: list(one.map(read, paths)))
                yield _timed(ALL_CORES, paths, lambda: list(all_.map(read, paths)))
                yield _timed(PROGRAM, paths, lambda: programs.apply(decode_here, work[0]))
                yield _timed(PROGRAMS, [*paths] * cores, lambda: programs.starmap(decode_here, work, 1))


def decode_here(paths: Sequence[Path], transform: ImageTransform) -> None:
    """Read, decode and resize files in this process."""
    keep_freed_memory()
    for path in paths:
        transform.scaled(read_fastest(path, transform)[1])


def _timed(work: str, paths: Sequence[Path], call: Callable[[], object]) -> Run:
    began = time.perf_counter()
    call()
    return Run(work=work, rate=round(len(paths) / (time.perf_counter() - began), 1))


def _cores() -> set[int]:
    """The cores that this process may use."""
    return os.sched_getaffinity(0)


@contextmanager
def _one_core() -> Iterator[None]:
    allowed = _cores()
    os.sched_setaffinity(0, {min(allowed)})
    try:
        yield
    finally:
        os.sched_setaffinity(0, allowed)


def section(found: ImageFiles) -> str:
    """The part of the full report."""
    rates = {work: median(found.rates(work)) for work in dict.fromkeys(run.work for run in found.runs)}
    scaling, limit = found.times(ALL_CORES, ONE_CORE), found.times(PROGRAMS, PROGRAM)
    rows = [
        ["from files to features, Quorate", f"{rates[QUORATE]:.0f}", ""],
        ["the same, open_clip", f"{rates[OPEN_CLIP]:.0f}", ""],
        ["decoding on one core, without the extra `fast`", f"{rates[PILLOW]:.0f}", ""],
        ["decoding on one core, Quorate", f"{rates[ONE_CORE]:.0f}", _verdict(rates[ONE_CORE], PER_CORE)],
        [f"decoding on {found.where.cores} cores, Quorate", f"{rates[ALL_CORES]:.0f}",
         f"{scaling:.2f} times one core; {_verdict(scaling, SCALING)}"],
    ]  # fmt: skip
    allowed = f"{found.where.cores} programs that decode and share nothing are {limit:.2f} times as fast as one"
    return f"""### From image files to features

{IMAGES:,} JPEG files of {SIDE} x {SIDE} pixels, blurred noise of some 80 kB each. The peer is a
plain loop over open_clip's model with torch's DataLoader, at its fastest number of processes. Both use the bundled CLIP
`{TOWER}`, which takes 32 pixels: a larger one would need most of the time on a CPU. Features must agree to the rounding
of half precision. *Decoding* includes reading and resizing to {SIZE} pixels, and gives the pixels of open_clip's
transform bit for bit. Medians of {len(found.rates(QUORATE))} and {len(found.rates(ONE_CORE))} turns; ratios are taken
within a turn.

{table(["", "images per second", "goal"], rows)}
What the machine allows: {allowed}.

*From files to features* uses the extra `fast`, in a process that has loaded it, like a worker after its first task.
Loading takes 0.9 s once, which is about what it saves on {IMAGES:,} files. Up to two cores, threads decode the files.
*Decoding* measures the processes that larger machines use; each changes to the extra after three seconds of work, and
is measured after that. The speed of this virtual machine varies by a third: in another run on 25 December 2026, one
core decoded 417 files per second (231 without the extra), and two cores were 1.86 times as fast.

torch resizes three times as fast as Pillow, but one value in 600 differs by one level. That changes the features of a
trained ResNet-50 by 0.17 %, eight times the rounding of the feature cache, so Quorate keeps Pillow's pixels.

{place(found.where)}
"""


def _verdict(value: float, least: float) -> str:
    return f"at least {least:g}, {'reached' if value >= least else 'missed'}"
