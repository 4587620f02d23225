"""What `use_all_labels` gains: see docs/photos.md. No setting was chosen on these figures.

The published means are of 25 runs each on blood-cells, solar-cells and cracks. The interval of the gain over the
local-only baseline narrowed from ±9.9 to ±5.5 points. With privacy, on eight sets, training on the validation images
too gained 7 points at epsilon 1, and about 1 point at 3 and 8.
"""

import random
import shutil
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from contextlib import chdir
from itertools import product
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory

import click

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import LAST_ONLY
from quorate.infra import logs

SHUFFLES, OUTER_FOLDS = 5, 5
ARMS = {"60/20/20": False, "all labels": True}

Figures = Iterator[tuple[str, float]]
"""Shares by the name of their row."""


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--versions", default=20, help="Of each run.")
def main(sets: tuple[Path, ...], versions: int) -> None:
    """Each of SETS is a folder OWNER/CLASS/IMAGE."""
    logs.set_up_library()
    rows = defaultdict[str, list[float]](list)
    for images in sets:
        found = defaultdict[str, list[float]](list)
        for row, share in on_outside_images(images, sets, versions):
            found[row].append(share)
        for row, shares in sorted(found.items()):
            rows[row].append(100 * fmean(shares))
        click.echo(f"{images.name}: { ({row: round(cells[-1], 1) for row, cells in rows.items()}) }", err=True)
    cells = [[row, *(f"{value:.1f}" for value in (*values, fmean(values)))] for row, values in rows.items()]
    click.echo(markdown.table(["", *(images.name for images in sets), "mean"], cells))


def on_outside_images(images: Path, sets: Sequence[Path], versions: int) -> Figures:
    """Each fifth of each shuffle is kept outside of the run's folder in turn. The first one also gets the verdict."""
    foreign = [file for other in sets if other != images for file in sorted(other.glob("*/*/*"))[::10]]
    for shuffle, fold in product(range(SHUFFLES), range(OUTER_FOLDS)):
        files = sorted(images.glob("*/*/*"))
        random.Random(shuffle).shuffle(files)
        outside = files[fold::OUTER_FOLDS]
        with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
            shutil.copytree(images, "images")
            for file in outside:
                Path("images", file.relative_to(images)).unlink()
            experiment = quorate.init("images", verbose=False)
            experiment["rounds"] = {"versions": versions, "tolerance": 0}
            evaluate = {"every": 0} if fold == 0 else LAST_ONLY
            for arm, uses_all in ARMS.items():
                result = quorate.run(
                    experiment, seed=shuffle, evaluate=evaluate, use_all_labels=uses_all, verbose=False
                )
                yield from ((f"{row}: {arm}", share) for row, share in _figures(result, outside, foreign))


def _figures(result: quorate.Result, outside: Sequence[Path], foreign: Sequence[Path]) -> Figures:
    by_owner = defaultdict[str, list[Path]](list)
    for file in outside:
        by_owner[file.parent.parent.name].append(file)
    answers = dict(zip(outside, result.answers(outside), strict=True))
    yield "accuracy on outside images", _accuracy(by_owner, answers)
    yield "accuracy in the report", result.accuracy or 0.0
    yield "outside images flagged as unfamiliar", fmean(bool(answer["unfamiliar"]) for answer in answers.values())
    if foreign:
        yield "other sets flagged as unfamiliar", fmean(bool(row["unfamiliar"]) for row in result.answers(foreign))
    right = fmean(answer["class"] == file.parent.name for file, answer in answers.items())
    yield "confidence minus accuracy outside", fmean(answer["probability"] for answer in answers.values()) - right
    if (benefit := result.details.benefit) and benefit.own_images and (first := benefit.own_images.mean):
        yield "margin of the first question", first.margin or 0.0
        yield "first question decided", abs(first.sign)
        personal: dict[Path, Mapping[str, object]] = {}
        for owner, files in by_owner.items():
            personal |= dict(zip(files, quorate.load(result.folder, client=f"{owner}-0").answers(files), strict=True))
        yield "personal minus joint outside", _accuracy(by_owner, personal) - _accuracy(by_owner, answers)


def _accuracy(by_owner: Mapping[str, Sequence[Path]], answers: Mapping[Path, Mapping[str, object]]) -> float:
    return fmean(fmean(answers[file]["class"] == file.parent.name for file in files) for files in by_owner.values())


if __name__ == "__main__":
    main()
