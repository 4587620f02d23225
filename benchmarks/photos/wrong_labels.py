"""How many labels `quorate review` finds when 5 % of them are changed at random: see docs/reference/measurements.md.

The allowance for rare classes was chosen on blood-cells, trashnet and eurosat. Over eight sets, it lowers the
flagged share of a rare class from 12.9 to 7.0 %. In return, the review flags 88.7 instead of 93.4 % of the images that
were wrongly given the rare label.

On the five sets that had no part in that choice, it flags 6.4 % of a rare class and 8.1 % of the others. In a set with
two classes, the figures for wrongly given rare labels rest on only 20 labels.
"""

from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from statistics import fmean

import click
import numpy as np
import torch

from benchmarks import markdown
from benchmarks.photos.sets import sets_in
from quorate.discovery.reading import Choices
from quorate.infra import logs, settings
from quorate.use.labelled.source import Labelled, read_labelled
from quorate.use.review import suspects

CHANGED, LOOKED_AT, RARE = 0.05, 0.1, 20
FEW, MANY = 2, 8
HEAD = ("set", "images", "classes", "found, %", "worst seed, %", "doubted without changes, %")
RARE_HEAD = ("set", "rare, %", "common, %", "wrong in, %", "wrong out, %", "many wrong, %", "found, %")


@click.command()
@click.argument("sets", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option("--seeds", default=10, show_default=True, type=click.IntRange(1))
@click.option("--draws", default=5, show_default=True, type=click.IntRange(1), help="Cuts of each class.")
def main(sets: Path, seeds: int, draws: int) -> None:
    """SETS has a folder for each data set, in a form that `quorate init` reads."""
    logs.set_up_library()
    cache, rows, means = settings.read().cache, [], []
    rare = {}
    for folder in sets_in(sets):
        labelled = read_labelled(folder, Choices(), cache)
        labelled, features = suspects.with_features(labelled, suspects.model_for(labelled), cache)
        found = [share_found(labelled, features, seed) for seed in range(seeds)]
        doubted = fmean(suspect.suspicion > 0 for suspect in suspects.suspects(labelled, features))
        shares = (f"{100 * share:.1f}" for share in (fmean(found), min(found), doubted))
        rows.append([f"`{folder.name}`", f"{len(features):,}", str(len(labelled.images.classes)), *shares])
        means.append(fmean(found))
        rare[f"`{folder.name}`"] = np.mean(list(rare_shares(labelled, features, draws)), axis=0)
    click.echo(markdown.table(list(HEAD), [*rows, ["mean", "", "", f"{100 * fmean(means):.1f}", "", ""]]))
    rare["mean"] = np.mean(list(rare.values()), axis=0)
    rows = [[name, *(f"{100 * share:.1f}" for share in own)] for name, own in rare.items()]
    click.echo("\n" + markdown.table(list(RARE_HEAD), rows))


def share_found(labelled: Labelled, features: torch.Tensor, seed: int) -> float:
    """The share of the changed labels that are in the most suspicious tenth of the images."""
    random, images = np.random.default_rng(seed), labelled.images
    changed = random.choice(len(images), round(CHANGED * len(images)), replace=False)
    labels = images.labels.copy()
    labels[changed] = (labels[changed] + random.integers(1, len(images.classes), len(changed))) % len(images.classes)
    ranked = suspects.suspects(replace(labelled, images=replace(images, labels=labels)), features)
    return float(np.isin(changed, [suspect.place for suspect in ranked[: round(LOOKED_AT * len(images))]]).mean())


def rare_shares(labelled: Labelled, features: torch.Tensor, draws: int) -> Iterator[tuple[float, ...]]:
    """The shares of RARE_HEAD for each cut of a class to 20 images. Each class is the rare one in turn."""
    labels = labelled.images.labels
    for seed, rare in enumerate(draws * list(range(len(labelled.images.classes)))):
        random = np.random.default_rng([seed, rare])
        kept = np.setdiff1d(np.arange(len(labels)), random.permutation(np.flatnonzero(labels == rare))[RARE:])
        cut, x = replace(labelled, images=labelled.images.take(kept)), features[kept.tolist()]
        own, others = (
            random.permutation(np.flatnonzero(side)) for side in (labels[kept] == rare, labels[kept] != rare)
        )
        right, few, many = (doubts_after_exchange(cut, x, own[:count], others[:count]) for count in (0, FEW, MANY))
        doubts = right[own], right[others], few[others[:FEW]], few[own[:FEW]], many[others[:MANY]]
        yield *map(fmean, doubts), share_found(cut, x, seed)


def doubts_after_exchange(
    labelled: Labelled, features: torch.Tensor, these: np.ndarray, those: np.ndarray
) -> np.ndarray:
    """Whether each image is doubted, bool (N,), after these images have exchanged their labels with those."""
    labels = labelled.images.labels.copy()
    labels[these], labels[those] = labels[those], labels[these]
    ranked = suspects.suspects(replace(labelled, images=replace(labelled.images, labels=labels)), features)
    return np.isin(np.arange(len(labels)), [suspect.place for suspect in ranked if suspect.suspicion > 0])


if __name__ == "__main__":
    main()
