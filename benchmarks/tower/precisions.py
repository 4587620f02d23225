"""What int8 does to accuracy: `python -m benchmarks.tower.precisions SET...`, folders with a folder for each class.

The model is `logistic` on SigLIP with inner blocks, solved in one place. Each fifth of a shuffle tests in turn. The two
models of a fold differ only in their features, and each answers for the features of both precisions. The figures go to
benchmarks/results/tower/precisions.json, and replace a set's older ones.

The scheme of int8 was chosen by the distances between the features of 24 images of pacs, steel and brain-mri.
"""

import json
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import product
from pathlib import Path
from statistics import fmean

import click
import numpy as np
import torch

from benchmarks.machine import here
from benchmarks.markdown import table
from benchmarks.photos.labelling import pooled
from benchmarks.tower.parts import IMAGES, RESULTS
from benchmarks.tower.timing import siglip
from quorate.data.encoding._statistics import UnitParts
from quorate.data.encoding.features import Features
from quorate.infra import logs, settings
from quorate.models._inner_blocks import WithStatistics, inner_blocks
from quorate.pixels.decoding import find_images
from quorate.schemas.experiment import Model

SHUFFLES, FOLDS = 3, 5
FILE = RESULTS / "precisions.json"
PRECISIONS = ("fp32", "int8")

COLUMNS = {
    "fp32": "trained in fp32, used in fp32",
    "int8": "trained in int8, used in int8",
    "fp32, used in int8": "trained in fp32, used in int8",
    "int8, used in fp32": "trained in int8, used in fp32",
    "zero-shot, fp32": "zero-shot in fp32",
    "zero-shot, int8": "zero-shot in int8",
}

Figures = Iterator[tuple[str, torch.Tensor]]
"""For some images, whether something holds, under its name."""


def features(files: Sequence[Path], precision: str, size: int | None = None) -> torch.Tensor:
    """With unit parts. Each precision has a cache of its own, so that none stands in for another."""
    clip = siglip(precision, size)
    assert (clip.image_variant or "fp32") == precision
    cache = settings.read().cache / ("" if precision == "fp32" else precision)
    rows = Features(WithStatistics(clip), cache).images(files).features
    unit: torch.Tensor = UnitParts([clip.dim, *inner_blocks(clip).statistics])(rows)
    return unit


def of_zero_shot(x: Mapping[str, torch.Tensor], y: torch.Tensor, texts: torch.Tensor) -> Figures:
    chosen = {name: (rows[:, : texts.shape[1]] @ texts.T).argmax(dim=1) for name, rows in x.items()}
    for name, classes in chosen.items():
        yield f"zero-shot in {name}", classes == y
    yield "zero-shot differs", chosen["fp32"] != chosen["int8"]


def of_models(x: Mapping[str, torch.Tensor], y: torch.Tensor, texts: torch.Tensor) -> Figures:
    for shuffle, fold in product(range(SHUFFLES), range(FOLDS)):
        order = torch.randperm(len(y), generator=torch.Generator().manual_seed(shuffle))
        is_test = torch.arange(len(y)) % FOLDS == fold
        train, test = order[~is_test], order[is_test]
        tested = torch.cat([rows[test] for rows in x.values()])
        for trained, rows in x.items():
            logits = pooled.logits(rows[train], y[train], torch.ones_like(train, dtype=torch.bool), texts, tested)
            chosen = dict(zip(x, logits.argmax(dim=1).chunk(len(x)), strict=True))
            for used, classes in chosen.items():
                yield f"trained in {trained}, used in {used}", classes == y[test]
            yield "class differs", chosen["fp32"] != chosen["int8"]


def figures(x: Mapping[str, torch.Tensor], y: torch.Tensor, texts: torch.Tensor) -> dict[str, float]:
    """In percent. x: the features by precision. texts: the weights of zero-shot."""
    found = defaultdict[str, list[torch.Tensor]](list)
    for name, holds in (*of_zero_shot(x, y, texts), *of_models(x, y, texts)):
        found[name].append(holds)
    return {name: round(100 * float(torch.cat(parts).float().mean()), 3) for name, parts in found.items()}


def labelled(images: Path) -> tuple[list[Path], torch.Tensor, torch.Tensor]:
    """The files of a set, their classes, and the weights of zero-shot."""
    files = find_images([images])[0]
    classes, y = np.unique([file.parent.name for file in files], return_inverse=True)
    exact = Features(siglip("fp32"), settings.read().cache)
    return files, torch.tensor(y), exact.scale() * exact.texts(classes.tolist(), Model().prompts)


def measure(images: Path) -> dict[str, float]:
    files, y, texts = labelled(images)
    return figures({name: features(files, name) for name in PRECISIONS}, y, texts)


def summary() -> str:
    """The table of the stored accuracies, which docs/reference/measurements.md shows."""
    sets = {name: found["figures"] for name, found in json.loads(FILE.read_text(encoding="utf-8")).items()}
    sets["mean"] = {figure: fmean(found[figure] for found in sets.values()) for figure in COLUMNS.values()}
    rows = [[name, *(f"{found[figure]:.1f}" for figure in COLUMNS.values())] for name, found in sets.items()]
    return table(["set", *COLUMNS], rows)


@click.command(help=__doc__)
@click.argument("sets", nargs=-1, required=True, type=IMAGES)
def main(sets: tuple[Path, ...]) -> None:
    logs.setup("error")
    for images in sets:
        found = {images.name: {"figures": measure(images), "where": here().model_dump(mode="json")}}
        stored = json.loads(FILE.read_text(encoding="utf-8")) if FILE.exists() else {}
        FILE.write_text(json.dumps(stored | found, indent=1) + "\n", encoding="utf-8")
    click.echo(summary())


if __name__ == "__main__":
    main()
