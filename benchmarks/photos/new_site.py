"""What a few labels give a new owner: see docs/photos.md and docs/images/new-site.png.

A hash divides each owner's images into two halves. The labels come from the first, on which the settings of
`quorate adapt` were chosen. All figures are from the second. pacs had no part in that choice.

The two baselines need no model of the other owners. One adapts the zero-shot classifier, and the other fits the same
ridge regression to the labels alone.

With a rare class, the figures are means over all choices of that class. They hide what adapting loses if the original
model already favours the common class. On the two-class sets, `--share` reached an accuracy of 95 %, which is no better
than always predicting the common class.
"""

import zlib
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import chdir
from dataclasses import dataclass
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory

import click
import numpy as np
import torch
from matplotlib.axes import Axes
from matplotlib.figure import Figure

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import LAST_ONLY, THREE_UPDATES
from benchmarks.photos.plot import ALONE, GREY, JOINT
from quorate.infra import logs
from quorate.learning.inference.classifier import Classifier
from quorate.learning.linear import few_labels
from quorate.learning.linear.few_labels import Labels
from quorate.use.adapting.check import checked

PER_CLASS, DRAWS = (0, 1, 2, 5, 10), 20
ADAPTED, FROM_ZERO_SHOT, LABELS_ALONE = "the others' model, adapted", "zero-shot, adapted", "the labels alone"
COLOURS = {ADAPTED: JOINT, FROM_ZERO_SHOT: GREY, LABELS_ALONE: ALONE}
SHARE, PER_CLASS_WITH_SHARE = 0.05, 5
WITH_SHARE = ("the original model", "adapted", "adapted with `--share`")
PICTURE = Path(__file__).parents[2] / "docs" / "images" / "new-site.png"

Scores = dict[tuple[str, int], float]
"""Balanced accuracies by the model and the number of labels per class."""


@dataclass(frozen=True)
class NewSite:
    """The images of a held-out owner, with the logits of the others' model, and with those of zero-shot."""

    trained: Labels
    zero_shot: Labels
    is_test: torch.Tensor


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--picture", default=PICTURE, type=click.Path(resolve_path=True, path_type=Path))
def main(sets: tuple[Path, ...], picture: Path) -> None:
    """Each of SETS is a folder OWNER/CLASS/IMAGE."""
    logs.set_up_library()
    with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
        sites = {images.name: [new_site(images, owner) for owner in _owners(images)] for images in sets}
    found = {name: measure(own) for name, own in sites.items()}
    rows = [[f"`{name}`", model, *_cells(scores, model)] for name, scores in found.items() for model in COLOURS]
    click.echo(markdown.table(["set", "labels per class", *map(str, PER_CLASS)], rows))
    rows = [[f"`{name}`", *_cells_with_share(own)] for name, own in sites.items()]
    click.echo(markdown.table(["set", *WITH_SHARE], rows))
    draw(found, picture)


def _owners(images: Path) -> list[str]:
    return sorted(path.name for path in images.iterdir() if path.is_dir())


def measure(sites: Sequence[NewSite]) -> Scores:
    """The means over the owners, and over the draws of their labels."""
    found, random = defaultdict(list), np.random.default_rng(0)
    for site in sites:
        for key, score in scores_of(site, random):
            found[key].append(score)
    return {key: fmean(scores) for key, scores in found.items()}


def new_site(images: Path, owner: str) -> NewSite:
    """Train without this owner, with what `quorate init` writes."""
    rounds = THREE_UPDATES | dict.fromkeys(("in_flight", "quorum", "floor"), len(_owners(images)) - 1)
    experiment = quorate.init(images, verbose=False)
    result = quorate.run(experiment, data={"hold_out": [owner]}, rounds=rounds, evaluate=LAST_ONLY, verbose=False)
    files = sorted((images / owner).glob("*/*"))
    is_test = [zlib.crc32(file.relative_to(images).as_posix().encode()) % 2 == 1 for file in files]
    trained, zero_shot = (
        _labels(model._classifier, files) for model in (result, quorate.load(result.folder, version=0))
    )
    return NewSite(trained, zero_shot, torch.tensor(is_test))


def _labels(model: Classifier, files: list[Path]) -> Labels:
    features, classes = model._image_features.images(files).features, model.facts.classes
    y = torch.tensor([classes.index(file.parent.name) for file in files])
    logits, x = model.module.logits(features), model.inputs_of_head(features)
    return Labels(logits, x, y, torch.arange(len(y)), len(classes), model.widths)


def scores_of(site: NewSite, random: np.random.Generator) -> Iterator[tuple[tuple[str, int], float]]:
    starts = {ADAPTED: site.trained, FROM_ZERO_SHOT: site.zero_shot}
    for model, labels in starts.items():
        yield (model, 0), balanced_accuracy(labels.logits[site.is_test], labels.y[site.is_test])
    starts[LABELS_ALONE] = site.trained
    for count in PER_CLASS[1:]:
        for is_labelled in (drawn(site, count, random) for _ in range(DRAWS)):
            for model, labels in starts.items():
                trust = 0.0 if model == LABELS_ALONE else few_labels.TRUST
                tensors, test = few_labels.fit(labels.take(is_labelled), trust=trust), labels.take(site.is_test)
                yield (model, count), balanced_accuracy(few_labels.answers(tensors, test), test.y)


def with_rare_class(site: NewSite, rare: int, random: np.random.Generator) -> list[tuple[float, float]]:
    """For each model of WITH_SHARE, the plain accuracy if this class is rare, and the recall of that class."""
    labels, test = site.trained.take(drawn(site, PER_CLASS_WITH_SHARE, random)), site.trained.take(site.is_test)
    is_present = test.y.bincount(minlength=test.classes) > 0
    shares = is_present * (1 - SHARE) / (is_present.sum() - 1)
    shares[rare] = SHARE
    _, temperature = checked(labels, torch.zeros_like(labels.y, dtype=torch.bool), shares, keep=True)
    fits = (few_labels.fit(labels), few_labels.fit(labels, temperature=temperature, shares=shares))
    scores = []
    for logits in (test.logits, *(few_labels.answers(tensors, test) for tensors in fits)):
        is_right = (logits.argmax(dim=1) == test.y).float()
        recalls = test.y.bincount(is_right, test.classes) / test.y.bincount(minlength=test.classes).clamp(min=1)
        scores.append((float(shares @ recalls), float(recalls[rare])))
    return scores


def _cells_with_share(sites: Sequence[NewSite]) -> list[str]:
    """Each class of each owner is rare in turn."""
    random = np.random.default_rng(0)
    cases = [(site, rare) for site in sites for rare in sorted(set(site.trained.y[site.is_test].tolist()))]
    means = np.mean([with_rare_class(site, rare, random) for site, rare in cases for _ in range(DRAWS)], axis=0)
    return [f"{100 * accuracy:.1f} ({100 * recall:.0f})" for accuracy, recall in means]


def drawn(site: NewSite, count: int, random: np.random.Generator) -> torch.Tensor:
    """A mask of so many images of each class, or of all that the first half has."""
    y, mask = site.trained.y, torch.zeros_like(site.is_test)
    for label in sorted(set(y.tolist())):
        mask[random.permutation(np.flatnonzero((y == label) & ~site.is_test))[:count].tolist()] = True
    return mask


def balanced_accuracy(logits: torch.Tensor, y: torch.Tensor) -> float:
    found = logits.argmax(dim=1)
    return fmean(float((found[y == label] == label).float().mean()) for label in sorted(set(y.tolist())))


def _cells(scores: Scores, model: str) -> list[str]:
    return [f"{100 * scores[model, count]:.1f}" if (model, count) in scores else "–" for count in PER_CLASS]


def draw(found: dict[str, Scores], path: Path) -> None:
    figure = Figure(figsize=(9.6, 3.2), layout="constrained")
    panels = figure.subplots(1, len(found), sharey=True, squeeze=False)[0]
    for axes, (name, scores) in zip(panels, found.items(), strict=True):
        _draw_set(axes, scores)
        axes.set_title(name, fontsize=11)
    panels[0].set_ylabel("balanced accuracy, %")
    figure.supxlabel("labelled images per class at a site that took no part", fontsize=10)
    figure.legend(*panels[0].get_legend_handles_labels(), loc="outside upper center", ncols=3, frameon=False)
    figure.savefig(path, dpi=160, metadata={"Software": None})


def _draw_set(axes: Axes, scores: Scores) -> None:
    for model, colour in COLOURS.items():
        counts = [count for count in PER_CLASS if (model, count) in scores]
        axes.plot(counts, [100 * scores[model, count] for count in counts], "o-", color=colour, label=model, ms=4)
    axes.set(xticks=PER_CLASS, ylim=(20, 101))
    axes.spines[["top", "right"]].set_visible(False)
    axes.grid(axis="y", color="#EEEEEE")


if __name__ == "__main__":
    main()
