"""Measures how often the interval of the accuracy so far holds the true accuracy, while the product chooses the labels.

The true accuracy is that of the owner's own model, from all labels so far, on new patients. The photographs have no
patients, so made-up features add these. For a set of photographs, a third of its images stand for the new patients.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean

import click
import torch
from torch.nn import functional

from benchmarks import machine, markdown
from benchmarks.photos.__main__ import FOLDER
from benchmarks.photos.labelling import sets, trial
from benchmarks.photos.labelling.expert import Expert
from quorate.infra import logs
from quorate.learning.active.archive import Archive
from quorate.schemas.scores.intervals import Estimate
from quorate.use.labelling.accuracy import accuracy_so_far

BATCH = 20
LABELS = (20, 60, 160)
CLASSES, DIM, APART, NEW_PATIENTS = 3, 48, 2.5, 2000
MADE_UP = {"made up, one image each": (600, 1), "made up, 150 patients": (150, 8), "made up, 25 patients": (25, 40)}
"""The number of patients, and the most images of one."""


@dataclass(frozen=True)
class Case:
    """An archive with all its labels, and the features and labels of new patients."""

    whole: Archive
    x: torch.Tensor
    y: torch.Tensor


@dataclass(frozen=True)
class Outcome:
    """The true accuracy, and what the page shows."""

    true: float
    shown: Estimate

    @property
    def holds(self) -> bool:
        return self.shown.low <= self.true <= self.shown.high


@click.command(help=__doc__)
@click.argument("folders", metavar="[SET]...", nargs=-1, type=FOLDER)
@click.option("--seeds", default=200, help="For each row. The sets of photographs share them.")
def main(folders: tuple[Path, ...], seeds: int) -> None:
    logs.set_up_library()
    rows = [_row(name, (made_up(*sizes, seed) for seed in range(seeds))) for name, sizes in MADE_UP.items()]
    if folders:
        rows.append(_row("photographs", (_photographs(folders[seed % len(folders)], seed) for seed in range(seeds))))
    click.echo("Each cell: how often the interval holds, and the mean error in points\n")
    click.echo(markdown.table(["archive", *(f"{count} labels" for count in LABELS)], rows))
    click.echo(markdown.stamp(machine.here()))


def made_up(patients: int, most_images: int, seed: int) -> Case:
    """Overlapping classes. A patient has one class, and gives its images two thirds of their variance."""
    generator = torch.Generator().manual_seed(seed)
    sizes = torch.randint(1, most_images + 1, (patients,), generator=generator)
    groups = torch.arange(patients + NEW_PATIENTS).repeat_interleave(functional.pad(sizes, (0, NEW_PATIENTS), value=1))
    y = torch.randint(CLASSES, (patients + NEW_PATIENTS,), generator=generator)[groups]
    of_patients = torch.randn(patients + NEW_PATIENTS, DIM, generator=generator)[groups]
    noise = (2 / 3) ** 0.5 * of_patients + (1 / 3) ** 0.5 * torch.randn(len(y), DIM, generator=generator)
    x = functional.normalize(APART * functional.one_hot(y, DIM) + noise)
    is_old = groups < patients
    return Case(Archive(x[is_old], y[is_old], groups[is_old], torch.zeros(CLASSES, DIM)), x[~is_old], y[~is_old])


def outcomes(case: Case, seed: int, counts: Sequence[int]) -> Iterator[Outcome]:
    """Yield the outcome at each of these numbers of labels."""
    expert = Expert(case.whole, seed)
    archive = expert.archive
    for count in counts:
        while len(archive.labelled) < count:
            expert.label_batch(BATCH)
        true = float((archive.fit(archive.labelled)(case.x).argmax(dim=1) == case.y).float().mean())
        shown = accuracy_so_far(archive, expert.may_test)
        assert shown
        yield Outcome(true, shown)


def _photographs(folder: Path, seed: int) -> Case:
    photos = sets.read(folder)
    draw = sets.draw(photos, seed, has_rare_class=False)
    return Case(trial.archive_of(photos, draw.pool), photos.x[draw.test], photos.y[draw.test])


def _row(name: str, cases: Iterable[Case]) -> list[str]:
    found = [list(outcomes(case, seed, LABELS)) for seed, case in enumerate(cases)]
    return [name, *map(_cell, zip(*found, strict=True))]


def _cell(found: Sequence[Outcome]) -> str:
    error = 100 * fmean(one.shown.value - one.true for one in found)
    return f"{100 * fmean(one.holds for one in found):.1f} %, {error:+.1f}"


if __name__ == "__main__":
    main()
