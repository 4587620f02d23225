"""What an input of 160 pixels does to accuracy on images that are no larger: `python -m benchmarks.tower.sizes SET...`.

A set is a folder with a folder for each class. Larger images are reduced first. The model is `logistic` on SigLIP with
inner blocks, solved in one place. Each fifth of three shuffles tests in turn. The margins are those of a 95 % interval
of the difference between the sizes, paired by image.
"""

from collections.abc import Sequence
from itertools import product
from pathlib import Path

import click
import numpy as np
import torch
from PIL import Image

from benchmarks.markdown import table
from benchmarks.photos.labelling import pooled
from benchmarks.tower.parts import IMAGES
from quorate.data.encoding._statistics import UnitParts
from quorate.data.encoding.features import Features
from quorate.infra import logs, settings
from quorate.models._inner_blocks import WithStatistics, inner_blocks
from quorate.models._recommended import pinned
from quorate.models.open_clip import OpenClip
from quorate.pixels.decoding import find_images
from quorate.schemas.experiment import Model

SIZES = (224, 160)
SHUFFLES = 3
FOLDS = 5
COLUMNS = [
    "set",
    "images",
    *(f"{model}{column}" for model in ("trained", "zero-shot") for column in (", 224", ", change")),
]


def reduced(files: Sequence[Path], folder: Path) -> list[Path]:
    """Copies of at most 160 pixels a side."""
    folder.mkdir(parents=True, exist_ok=True)
    copies = [folder / f"{number}.png" for number in range(len(files))]
    for file, copy in zip(files, copies, strict=True):
        with Image.open(file) as image:
            image.thumbnail((min(SIZES),) * 2)
            image.convert("RGB").save(copy)
    return copies


def hits(files: Sequence[Path], size: int, classes: Sequence[str], y: torch.Tensor) -> torch.Tensor:
    """(2, N): how often the trained models, and zero-shot, are right about each image."""
    clip = OpenClip(OpenClip.Params(repo=pinned(), precision="auto", size=size))
    cache = settings.read().cache
    x = UnitParts([clip.dim, *inner_blocks(clip).statistics])(
        Features(WithStatistics(clip), cache).images(files).features
    )
    texts = clip.scale * Features(clip, cache).texts(classes, Model().prompts)
    trained = torch.zeros(len(y))
    for shuffle, fold in product(range(SHUFFLES), range(FOLDS)):
        is_test = torch.randperm(len(y), generator=torch.Generator().manual_seed(shuffle)) % FOLDS == fold
        logits = pooled.logits(x[~is_test], y[~is_test], torch.ones_like(y[~is_test]).bool(), texts, x[is_test])
        trained[is_test] += (logits.argmax(dim=1) == y[is_test]) / SHUFFLES
    return torch.stack([trained, ((x[:, : clip.dim] @ texts.T).argmax(dim=1) == y).float()])


def row(images: Path) -> list[str]:
    files = find_images([images])[0]
    classes, y = np.unique([file.parent.name for file in files], return_inverse=True)
    copies = reduced(files, settings.read().cache / "reduced" / images.name)
    large, small = (100 * hits(copies, size, classes.tolist(), torch.tensor(y)) for size in SIZES)
    cells = [images.name, str(len(y))]
    for before, change in zip(large, small - large, strict=True):
        cells += [f"{before.mean():.1f}", f"{change.mean():+.1f} ± {1.96 * change.std() / len(y) ** 0.5:.1f}"]
    return cells


@click.command(help=__doc__)
@click.argument("sets", nargs=-1, required=True, type=IMAGES)
def main(sets: tuple[Path, ...]) -> None:
    logs.setup("error")
    click.echo(table(COLUMNS, [row(images) for images in sets]))


if __name__ == "__main__":
    main()
