"""Compares `pooled` with real runs of `logistic`, on the labels that the owners of each set have chosen."""

import csv
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory

import click
import torch

import quorate
from benchmarks import markdown
from benchmarks.photos.__main__ import FOLDER
from benchmarks.photos.experiments import BACKBONE, LAST_ONLY
from benchmarks.photos.labelling import sets, trial
from quorate.data.selection import ACTIVE, RANDOM, SELECTION_COLUMN
from quorate.infra import logs, settings
from quorate.learning.inference.adapter_file import read_adapter
from quorate.learning.inference.classifier import classifier


@click.command(help=__doc__)
@click.argument("folders", metavar="SET...", nargs=-1, required=True, type=FOLDER)
def main(folders: tuple[Path, ...]) -> None:
    logs.set_up_library()
    rows = [[folder.name, way, *_compared(sets.read(folder), way)] for folder in folders for way in trial.WAYS[:2]]
    click.echo(markdown.table(["set", "choice", "pooled", "run", "same answers"], rows))


def _compared(photos: sets.Photos, way: str) -> list[str]:
    draw = sets.draw(photos, 0, has_rare_class=False)
    *_, stage = trial.stages(photos, draw, way, 0)
    with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
        both = stage.logits[draw.test], _of_run(photos, stage, draw.test)
    same = float((both[0].argmax(dim=1) == both[1].argmax(dim=1)).float().mean())
    figures = (*(trial.balanced_accuracy(scores, photos.y[draw.test]) for scores in both), same)
    return [f"{100 * figure:.1f}" for figure in figures]


def _of_run(photos: sets.Photos, stage: trial.Stage, test: torch.Tensor) -> torch.Tensor:
    """Train on a table of the labels, and return the probabilities of the test images."""
    with Path("labels.csv").open("w", newline="", encoding="utf-8") as file:
        table = csv.writer(file)
        table.writerow(["path", "label", "owner", SELECTION_COLUMN])
        for image, may_test in zip(stage.images.tolist(), stage.may_test.tolist(), strict=True):
            label = photos.classes[photos.y[image]]
            table.writerow(
                [photos.files[image], label, f"owner-{photos.owners[image]}", RANDOM if may_test else ACTIVE]
            )
    experiment = quorate.init("labels.csv", backbone=BACKBONE, verbose=False)
    experiment["model"] |= {"backbone": sets.SIGLIP.model_dump()}
    experiment["model"].pop("fit", None)
    result = quorate.run(experiment | {"evaluate": LAST_ONLY}, verbose=False)
    model = classifier(read_adapter(result.adapter_file), settings.read().cache)
    probabilities: torch.Tensor = model.module(photos.x[test])
    return probabilities[:, [model.facts.classes.index(name) for name in photos.classes]]


if __name__ == "__main__":
    main()
