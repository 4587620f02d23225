"""What a masked run of `logistic` loses because it has no folds: see docs/reference/measurements.md.

The run with folds has no masks, because masks rule them out. Masks only round the sums.
"""

import random
import shutil
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import chdir
from pathlib import Path
from statistics import fmean, stdev
from tempfile import TemporaryDirectory

import click

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import LAST_ONLY, THREE_UPDATES
from quorate.infra import logs

OUTER_FOLDS = 5
ARMS = {"with folds": False, "without": True}
"""Whether each has masks."""

OUTSIDE = "accuracy on outside images, %"


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--seeds", default=10, type=click.IntRange(min=2), help="Five of them keep each image outside once.")
@click.option("--rare", type=click.IntRange(min=1), help="Keep only so many images in the smallest folder of a class.")
def main(sets: tuple[Path, ...], seeds: int, rare: int | None) -> None:
    """Each of SETS is a folder OWNER/CLASS/IMAGE."""
    logs.set_up_library()
    for images in sets:
        figures = defaultdict[str, dict[str, list[float]]](lambda: {arm: [] for arm in ARMS})
        for seed in range(seeds):
            for row, arm, value in compared(images, _files(images, rare), seed):
                figures[row][arm].append(value)
        rows = [[row, *(f"{fmean(values):.1f}" for values in arms.values())] for row, arms in figures.items()]
        click.echo(markdown.table([images.name, *ARMS], rows))
        losses = [folded - plain for folded, plain in zip(*figures[OUTSIDE].values(), strict=True)]
        click.echo(f"Loss on outside images: {fmean(losses):.1f} points, standard deviation {stdev(losses):.1f}.\n")


def compared(images: Path, files: Sequence[Path], seed: int) -> Iterator[tuple[str, str, float]]:
    """Yield the row, the arm and the value of each figure. A fifth of the files stays outside both runs."""
    shuffle, fold = divmod(seed, OUTER_FOLDS)
    outside = random.Random(shuffle).sample(files, len(files))[fold::OUTER_FOLDS]
    with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
        for file in set(files) - set(outside):
            copy = "images" / file.relative_to(images)
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
        experiment = quorate.init("images", verbose=False)
        owners = len(list(Path("images").iterdir()))
        experiment["rounds"] = THREE_UPDATES | dict.fromkeys(("in_flight", "quorum", "floor"), owners)
        for arm, has_masks in ARMS.items():
            result = quorate.run(experiment, seed=seed, evaluate=LAST_ONLY, secure_aggregation=has_masks, verbose=False)
            if bool(result.details.cross_validated) == has_masks:
                raise click.UsageError(f"the rule on rare classes makes no difference for {images.name}: try --rare 3")
            yield from ((row, arm, value) for row, value in _figures(result, outside).items())


def _files(images: Path, rare: int | None) -> list[Path]:
    folders = sorted(
        (sorted(folder.iterdir()) for folder in images.glob("*/*/")), key=lambda files: (len(files), files)
    )
    return sorted([*folders[0][:rare], *(file for files in folders[1:] for file in files)])


def _figures(result: quorate.Result, outside: Sequence[Path]) -> dict[str, float]:
    overall, answers = result.details.overall, result.answers(outside)
    assert overall is not None
    is_right = [answer["class"] == file.parent.name for file, answer in zip(outside, answers, strict=True)]
    return {
        OUTSIDE: 100 * fmean(is_right),
        "accuracy in the report, %": 100 * overall.accuracy.value,
        "test images": sum(overall.images.values()),
        "width of its 95 % interval, points": 100 * (overall.accuracy.high - overall.accuracy.low),
    }


if __name__ == "__main__":
    main()
