"""Times the choice of a batch and the accuracy so far, among made-up features of the size that SigLIP gives."""

import time
from collections.abc import Callable
from functools import partial

import click
import torch

from benchmarks import machine, markdown
from quorate.data.encoding._statistics import UnitParts
from quorate.data.encoding.half_features import HalfFeatures
from quorate.learning.active.archive import NO_LABEL, Archive
from quorate.learning.active.choice import Joint, next_images
from quorate.learning.active.points import BLOCK
from quorate.learning.linear.own_model import Head
from quorate.use.labelling.accuracy import accuracy_so_far

WIDTHS = (768,) * 7
CLASSES, FACTORS, PER_PATIENT, CHOSEN = 10, 64, 4, 16
LABELS = (0, 200, 1000, 5000)


@click.command(help=__doc__)
@click.option("--images", default=100_000, type=click.IntRange(min=2 * max(LABELS)))
def main(images: int) -> None:
    torch.manual_seed(0)
    features, truth = _made_up(images)
    joint = Joint(partial(_probabilities, features, Head(torch.randn(CLASSES, sum(WIDTHS)), torch.zeros(CLASSES))))
    rows = []
    for count in LABELS:
        labels = torch.where(torch.arange(images) < count, truth, NO_LABEL)
        archive = partial(Archive, features, labels, torch.arange(images) // PER_PATIENT, torch.randn(CLASSES, 768))
        choose = partial(next_images, candidates=torch.arange(count, images), count=CHOSEN, seed=0)
        score = partial(accuracy_so_far, may_test=torch.arange(images) % 5 == 0)
        works = (choose, partial(choose, joint=joint), score)
        rows.append([f"{count:,}", *(_timed(work, archive()) for work in works)])
    click.echo(markdown.table(["labels", "next batch", "with a joint model", "accuracy so far"], rows))
    click.echo(markdown.stamp(machine.here()))


def _made_up(images: int) -> tuple[HalfFeatures, torch.Tensor]:
    """Features that vary in a few directions, with overlapping classes."""
    truth = torch.randint(CLASSES, (images,))
    factors = 0.4 * torch.randn(CLASSES, FACTORS)[truth] + torch.randn(images, FACTORS)
    directions = torch.randn(FACTORS, sum(WIDTHS)) / FACTORS**0.5
    noise = 3 + 0.5 * torch.randn(1000, sum(WIDTHS))
    stored = torch.empty(images, sum(WIDTHS), dtype=torch.float16)
    for rows, some in zip(torch.split(stored, len(noise)), torch.split(factors, len(noise)), strict=True):
        rows.copy_(some @ directions + noise[: len(some)].roll(int(torch.randint(sum(WIDTHS), ())), dims=1))
    return HalfFeatures(stored, torch.arange(images), WIDTHS), truth


def _probabilities(features: HalfFeatures, head: Head, images: torch.Tensor) -> torch.Tensor:
    """The work of a model of `logistic` with inner blocks."""
    return torch.cat([head(UnitParts(WIDTHS)(features[some])) for some in torch.split(images, BLOCK)]).softmax(dim=1)


def _timed(work: Callable[[Archive], object], archive: Archive) -> str:
    wall = time.perf_counter()
    cpu = time.process_time()
    work(archive)
    return f"{time.perf_counter() - wall:.2f} s ({time.process_time() - cpu:.2f} s of CPU)"


if __name__ == "__main__":
    main()
