"""Whether a run on a table of `quorate label` reports its true accuracy: see docs/reference/data-keys.md.

The true accuracy is that of the run's model on a third of the set, from which nothing was chosen.
"""

from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory

import click
import numpy as np
import torch

import quorate
from benchmarks import markdown
from benchmarks.photos.labelling.sets import SIGLIP, Photos, draw, read
from quorate.data.selection import ACTIVE, RANDOM
from quorate.infra import logs
from quorate.learning.active.archive import NO_LABEL, Archive
from quorate.learning.active.choice import next_images

BATCH = 25
RANDOM_PER_BATCH = 5
HEAD = ("set", "true accuracy, %", "error of the run's score, points", "without the column")


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--seeds", default=10, show_default=True, type=click.IntRange(2))
@click.option("--batches", default=6, show_default=True, type=click.IntRange(1), help=f"Each has {BATCH} labels.")
def main(sets: tuple[Path, ...], seeds: int, batches: int) -> None:
    """SETS are folders of photographs, such as trashnet."""
    logs.set_up_library()
    found = {f"`{folder.name}`": [measure(read(folder), seed, batches) for seed in range(seeds)] for folder in sets}
    found["all"] = [trial for trials in found.values() for trial in trials]
    click.echo(markdown.table(list(HEAD), [[name, *_cells(100 * np.array(own))] for name, own in found.items()]))


def measure(photos: Photos, seed: int, batches: int) -> tuple[float, float, float]:
    """Return the true accuracy, and the error of the score with the column `selection` and without it."""
    drawn = draw(photos, seed, has_rare_class=False)
    selection = _labelled(photos, drawn.pool, seed, batches)
    with TemporaryDirectory(prefix="quorate-bench-") as scratch, chdir(scratch):
        _write("test.csv", photos, dict.fromkeys(drawn.test.tolist(), ""))
        _write("marked.csv", photos, selection)
        _write("plain.csv", photos, dict.fromkeys(selection, ""))
        score, truth = _score_and_truth("marked", seed)
        plain_score, plain_truth = _score_and_truth("plain", seed)
    return truth, score - truth, plain_score - plain_truth


def _labelled(photos: Photos, pool: torch.Tensor, seed: int, batches: int) -> dict[int, str]:
    """How each labelled image was chosen. The pool is in a random order, which also turns a chosen image random."""
    labels = torch.full_like(photos.y, NO_LABEL)
    selection: dict[int, str] = {}
    for number, randoms in enumerate(torch.split(pool, RANDOM_PER_BATCH)[:batches]):
        selection |= dict.fromkeys(randoms.tolist(), RANDOM)
        archive = Archive(photos.x, labels.clone(), torch.arange(len(labels)), photos.zero_shot)
        candidates = torch.tensor([place for place in pool.tolist() if place not in selection])
        chosen = next_images(archive, candidates, BATCH - RANDOM_PER_BATCH, seed * batches + number, taken=randoms)
        selection |= dict.fromkeys(chosen.tolist(), ACTIVE)
        labels[list(selection)] = photos.y[list(selection)]
    return selection


def _write(file: str, photos: Photos, selection: dict[int, str]) -> None:
    rows = (f'"{photos.files[i]}",{photos.classes[photos.y[i]]},{word}\n' for i, word in selection.items())
    Path(file).write_text("path,label,selection\n" + "".join(rows), encoding="utf-8")


def _score_and_truth(name: str, seed: int) -> tuple[float, float]:
    experiment = {
        "name": name, "seed": seed, "method": "logistic",
        "data": {"name": "csv", "params": {"file": f"{name}.csv"}}, "model": {"backbone": SIGLIP.model_dump()},
        "evaluate": {"alone": False, "personal": False},
    }  # fmt: skip
    result = quorate.run(experiment, verbose=False)
    truth = quorate.evaluate(result, "test.csv")
    assert result.accuracy is not None and isinstance(truth, quorate.Evaluation)
    return result.accuracy, truth.scores.accuracy.value


def _cells(trials: np.ndarray) -> list[str]:
    """The means, and the standard errors of the last two."""
    means = trials.mean(axis=0)
    errors = trials.std(axis=0, ddof=1) / len(trials) ** 0.5
    return [f"{means[0]:.1f}", *(f"{means[i]:+.1f} ± {errors[i]:.1f}" for i in (1, 2))]


if __name__ == "__main__":
    main()
