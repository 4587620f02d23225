"""What an input of 160 pixels does to accuracy: `python -m benchmarks.tower.sizes SET...`.

A set is a folder with a folder for each class. The model is `logistic` on SigLIP in int8 with inner blocks, solved in
one place. Each fifth of three shuffles tests in turn. The margins are those of a 95 % interval of the difference
between the sizes, paired by image.
"""

from itertools import product
from pathlib import Path

import click
import torch

from benchmarks.markdown import table
from benchmarks.photos.labelling import pooled
from benchmarks.tower.parts import IMAGES
from benchmarks.tower.precisions import FOLDS, SHUFFLES, features, labelled
from quorate.infra import logs

SIZES = (224, 160)
COLUMNS = ["set", "images", "trained", "change at 160", "zero-shot", "change at 160"]


def hits(x: torch.Tensor, y: torch.Tensor, texts: torch.Tensor) -> torch.Tensor:
    """(2, N): how often the trained models, and zero-shot, are right about each image."""
    trained = torch.zeros(len(y))
    for shuffle, fold in product(range(SHUFFLES), range(FOLDS)):
        is_test = torch.randperm(len(y), generator=torch.Generator().manual_seed(shuffle)) % FOLDS == fold
        logits = pooled.logits(x[~is_test], y[~is_test], torch.ones_like(y[~is_test]).bool(), texts, x[is_test])
        trained[is_test] += (logits.argmax(dim=1) == y[is_test]) / SHUFFLES
    return torch.stack([trained, ((x[:, : texts.shape[1]] @ texts.T).argmax(dim=1) == y).float()])


def row(images: Path) -> list[str]:
    files, y, texts = labelled(images)
    large, small = (100 * hits(features(files, "int8", size), y, texts) for size in SIZES)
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
