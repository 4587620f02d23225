"""The accuracy of what `quorate init` writes, on images that the run has never seen: docs/reference/measurements.md.

A set without folders for owners counts as one owner here, so each of its images has the same weight.
"""

import shutil
from collections import defaultdict
from contextlib import chdir
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

import click
import numpy as np
import yaml

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import LAST_ONLY
from quorate.infra import logs
from quorate.schemas.names import reading

FOLDS = 5
SUFFIXES = ("", ", as reported", ", rounds", ", confidence gap", ", gap of a run")


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--method", "methods", multiple=True, default=("fedclip", "logistic"), help="May be repeated.")
@click.option("--changes", default="{}", help="Keys of the experiment, in YAML.")
@click.option("--seeds", default=1, type=click.IntRange(min=1), help="Repeats with other owners, splits and noise.")
def main(sets: tuple[Path, ...], methods: tuple[str, ...], changes: str, seeds: int) -> None:
    """Each of SETS has class folders, or a folder of them for each owner. Each fifth of it is left out in turn."""
    logs.set_up_library()
    rows: dict[str, list[float]] = {}
    keys = yaml.safe_load(changes)
    for root in sets:
        repeats = []
        for repeat in range(seeds):
            repeats.append([figure for method in methods for figure in measure(root, method, repeat, **keys)])
            click.echo(f"{root.name}: {repeats[-1]}", err=True)
        rows[root.name] = [fmean(column) for column in zip(*repeats, strict=True)]
    rows["mean"] = [fmean(column) for column in zip(*rows.values(), strict=True)]
    head = [f"{method}{suffix}" for method in methods for suffix in SUFFIXES]
    cells = [[name, *(f"{value:.1f}" for value in row)] for name, row in rows.items()]
    click.echo(markdown.table(["set", *head], cells))


def measure(root: Path, method: str, repeat: int = 0, **changes: Any) -> tuple[float, ...]:
    """The owners' mean accuracy on the images that were left out, the reported one, and the rounds of a run.

    Then comes the confidence minus the accuracy on these images: over all runs, and without its sign in a single run.
    """
    files = sorted(path for path in root.rglob("*") if path.is_file())
    order = np.random.default_rng(0).permutation(len(files))
    right, reported, rounds, gaps = defaultdict[Path, list[bool]](list), [], [], []
    for fold in range(FOLDS):
        outside = [files[place] for place in order[fold::FOLDS]]
        with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
            result = _run(root, set(files) - set(outside), method, seed=FOLDS * repeat + fold, **changes)
            answers = zip(outside, result.predict(outside), strict=True)
            hits = {file: reading(str(answer)) == reading(file.parent.name) for file, answer in answers}
            for file, is_right in hits.items():
                right[file.parents[1]].append(is_right)
            gaps.append(100 * (fmean(result.predict_proba(outside).max(axis=1)) - fmean(hits.values())))
            reported.append(result.accuracy or 0.0)
            rounds.append(result.details.version)
    accuracy = fmean(map(fmean, right.values()))
    return 100 * accuracy, 100 * fmean(reported), fmean(rounds), fmean(gaps), fmean(map(abs, gaps))


def _run(root: Path, files: set[Path], method: str, **changes: Any) -> quorate.Result:
    for file in files:
        copy = Path("images", file.relative_to(root))
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
    experiment = quorate.init("images", method=method, verbose=False) | {"evaluate": LAST_ONLY}
    return quorate.run(experiment, verbose=False, **changes)


if __name__ == "__main__":
    main()
