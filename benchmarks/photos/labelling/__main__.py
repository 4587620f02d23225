"""Measures how many labels `quorate label` needs beside random choice. It continues after an interruption."""

from collections.abc import Sequence
from itertools import product
from pathlib import Path

import click
import numpy as np

from benchmarks import machine, markdown, saved_results
from benchmarks.photos import page, results
from benchmarks.photos.__main__ import FOLDER
from benchmarks.photos.labelling import sets, trial
from benchmarks.photos.labelling.shares import Curves, mean_share
from quorate.infra import logs
from quorate.orchestrator.outcome.confidence_intervals import mean_interval

HALVES = {"report": sets.FOR_REPORT, "settings": sets.FOR_SETTINGS}
SEEDS = range(10)
WITH_RARE = ", a class of 3 %"


@click.command(help=__doc__)
@click.argument("folder", metavar="SETS", type=FOLDER)
@click.option("--half", default="report", type=click.Choice(list(HALVES)), help="Try changes on `settings` only.")
@click.option("--out", type=FOLDER, help="A folder for the results, in place of the checkout.")
def main(folder: Path, half: str, out: Path | None) -> None:
    if missing := [name for name in HALVES[half] if not (folder / name).is_dir()]:
        raise click.UsageError(f"{folder} lacks {', '.join(missing)}: see docs/reference/measurements.md")
    logs.set_up_library()
    table = measure([folder / name for name in HALVES[half]], results.file_of(f"labelling_{half}", out or page.RESULTS))
    click.echo(text(table))


def measure(folders: Sequence[Path], file: Path) -> results.Table:
    """Add the curves that the file lacks for this commit. Each accuracy is named by its number of labels."""
    table = saved_results.begun(file, results.Table, machine.here())
    for folder, suffix, seed, way in product(folders, ("", WITH_RARE), SEEDS, trial.WAYS):
        column = folder.name + suffix
        if any((run.row, run.column, run.seed) == (way, column, seed) for run in table.runs):
            continue
        photos = sets.read(folder)
        draw = sets.draw(photos, seed, has_rare_class=bool(suffix))
        curve = {
            str(len(stage.images)): round(trial.balanced_accuracy(stage.logits[draw.test], photos.y[draw.test]), 4)
            for stage in trial.stages(photos, draw, way, seed)
        }
        click.echo(f"{column}, {way}, seed {seed}", err=True)
        run = results.Measured(row=way, column=column, seed=seed, numbers=curve)
        table = table.model_copy(update={"runs": (*table.runs, run)})
        saved_results.keep(file, table)
    table = table.model_copy(update={"is_complete": True})
    saved_results.keep(file, table)
    return table


def text(table: results.Table) -> str:
    """The table of the manual."""
    rows = []
    for has_rare_class in (False, True):
        columns = [column for column in table.columns if column.endswith(WITH_RARE) == has_rare_class]
        own, joint = ([curves_of(table, column, way) for column in columns] for way in (trial.OWN, trial.JOINT))
        for column, *both in zip(columns, own, joint, strict=True):
            at_random = [f"{both[0].labels[-1]:.0f}", f"{100 * both[0].random[:, -1].mean():.1f}"]
            rows.append([column, *at_random, *_cells([both[0]], [both[1]])])
        name = f"**mean{WITH_RARE if has_rare_class else ''}**"
        rows.append([name, "", "", *(f"**{cell}**" for cell in _cells(own, joint))])
    heads = ["set", "labels", "random", "gain: own", "gain: joint", "share: own", "share: joint"]
    return f"{markdown.table(heads, rows)}\n{markdown.stamp(table.where)}"


def curves_of(table: results.Table, column: str, way: str) -> Curves:
    """An owner can run out of images, so the numbers of labels are means over the seeds."""
    random, chosen = (
        [r.numbers for r in table.runs if (r.row, r.column) == (row, column)] for row in (trial.RANDOM, way)
    )
    labels = np.mean([list(map(int, curve)) for curve in random], axis=0)
    return Curves(labels, *(np.array([list(curve.values()) for curve in curves]) for curves in (random, chosen)))


def _cells(own: list[Curves], joint: list[Curves]) -> list[str]:
    return [_gain(own), _gain(joint), _share(own), _share(joint)]


def _gain(some: list[Curves]) -> str:
    """The mean gain of some sets with all their labels, in points, and its 95 % interval over the seeds."""
    of_seeds = np.mean([curves.chosen[:, -1] - curves.random[:, -1] for curves in some], axis=0)
    gain = mean_interval((100 * of_seeds).tolist())
    return f"{gain.mean:+.1f} ± {(gain.high or 0) - gain.mean:.1f}"


def _share(some: list[Curves]) -> str:
    return "{:.0f} % ({:.0f} to {:.0f})".format(*(100 * value for value in mean_share(some)))


if __name__ == "__main__":
    main()
