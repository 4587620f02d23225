"""Which methods beat `logistic` and its personal models, by how the owners differ: docs/photos.md."""

import shutil
from collections.abc import Callable, Iterator, Sequence
from math import sqrt
from pathlib import Path
from statistics import fmean, variance

import numpy as np

from benchmarks.photos import all_methods
from benchmarks.photos.all_methods import PERSONAL
from benchmarks.photos.experiments import Cell
from benchmarks.photos.results import Measured, Table

OWNERS, CONCENTRATION, SETS = "abcd", 0.5, 2
METHODS = (
    "logistic", PERSONAL, "fedclip", "fedavg", "feddf", "fedins", "fedlalr", "fedmd", "licfl", "perada", "pfedmac",
    "tripleplay", "user_centric", "zoopfl",
)  # fmt: skip

ByMethod = dict[str, list[Measured]]
Deal = Callable[[int, int, np.random.Generator], list[tuple[int, int]]]
"""The number of a class, and how many images it has -> the owner and the class of each."""


def skewed(label: int, count: int, draw: np.random.Generator) -> list[tuple[int, int]]:
    """Each owner gets its share of a class from a Dirichlet distribution."""
    shares = draw.dirichlet([CONCENTRATION] * len(OWNERS))
    return [(int(owner), label) for owner in draw.choice(len(OWNERS), count, p=shares)]


def relabelled(label: int, count: int, draw: np.random.Generator) -> list[tuple[int, int]]:
    """All owners get the same share, and half of them swap the names of the first two classes."""
    owners = map(int, draw.permutation(count) % len(OWNERS))
    return [(owner, 1 - label if owner % 2 and label < 2 else label) for owner in owners]


DEALS: dict[str, Deal] = {"skewed classes": skewed, "other labels": relabelled}


def cells(sets: Sequence[Path], scratch: Path) -> Iterator[Cell]:
    """The first sets, dealt out anew in each way. A column is named `WAY: SET`."""
    for way, deal in DEALS.items():
        folders = [dealt(folder, scratch / "dealt" / way / folder.name, deal) for folder in sets[:SETS]]
        for cell in all_methods.cells(folders, scratch / way, METHODS):
            yield Cell(cell.row, f"{way}: {cell.column}", cell.experiment)


def dealt(images: Path, to: Path, deal: Deal) -> Path:
    """Copy the images of all owners to new owners."""
    draw, classes = np.random.default_rng(0), sorted({folder.name for folder in images.glob("*/*")})
    for label, name in enumerate(classes):
        files = sorted(images.glob(f"*/{name}/*"))
        for file, (owner, new_label) in zip(files, deal(label, len(files), draw), strict=True):
            copy = to / OWNERS[owner] / classes[new_label] / "-".join(file.relative_to(images).parts)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
    return to


def gain(ours: Sequence[Measured], theirs: Sequence[Measured]) -> tuple[float, float]:
    """The difference in points on the same images, as a mean over owners and then sets, and half its 95 % interval."""
    means, squared_errors = [], []
    for one, other in zip(ours, theirs, strict=True):
        owners = [
            [int(a) - int(b) for a, b in zip(*pair, strict=True)] for pair in zip(one.hits, other.hits, strict=True)
        ]
        means.append(fmean(map(fmean, owners)))
        squared_errors.append(sum(variance(own) / len(own) for own in owners if own[1:]) / len(owners) ** 2)
    return 100 * fmean(means), 196 * sqrt(sum(squared_errors)) / len(ours)


def accuracies(found: Table, method: str) -> list[str]:
    """The method's cell for each way of dealing; empty if it was not measured."""
    return [f"{_accuracy(runs[method]):.1f}" if method in METHODS else "" for runs in _by_way(found)]


def section(real: Table, found: Table) -> str:
    """What follows from the page's table. real: the table of all methods."""
    columns = dict(zip(("real owners", *DEALS), (_by_method(real.runs), *_by_way(found)), strict=True))
    gains = {(way, m): _against_best(runs, m) for way, runs in columns.items() for m in METHODS[2:]}
    winners = [f"`{method}` with {way}" for (way, method), (mean, margin) in gains.items() if mean > margin]
    margins = [margin for _, margin in gains.values()]
    sets = " and ".join(dict.fromkeys(column.partition(": ")[2] for column in found.columns))
    return f"""### When to choose which

For the last two columns, `--table choice` deals the images of {sets} out to four new owners. With
*skewed classes*, the owners have different shares of each class. With *other labels*, two owners swap the names of two
classes. No shared model can suit all owners then, so use personal models.

Compared with the better of the two `logistic` rows, {" and ".join(winners) or "no method"} won clearly. The 95 %
intervals of these differences are ±{min(margins):.1f} to ±{max(margins):.1f} points.
"""


def _by_way(found: Table) -> list[ByMethod]:
    return [_by_method([run for run in found.runs if run.column.startswith(way)]) for way in DEALS]


def _by_method(runs: Sequence[Measured]) -> ByMethod:
    return {method: [run for run in runs if run.row == method] for method in METHODS}


def _accuracy(runs: Sequence[Measured]) -> float:
    return 100 * fmean(run.numbers["joint"] for run in runs)


def _against_best(runs: ByMethod, method: str) -> tuple[float, float]:
    return gain(runs[method], max(runs["logistic"], runs[PERSONAL], key=_accuracy))
