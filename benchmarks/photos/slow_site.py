"""The accuracy of a masked run in which one of four sites gets short tasks, beside that of synchronous rounds.

The sites are real workers in one process and virtual time. Each is slow in turn, and each time another quarter of all
images stays outside the runs to test them.

With `--large`, the slow site has 70 % of the images, and keeps whole tasks. In two trials with short ones, `fedclip`
needed twice as many versions, and lost 0.5 and 3.9 points (Intel Xeon).
"""

import shutil
from pathlib import Path
from tempfile import TemporaryDirectory

import click
import numpy as np

from benchmarks import markdown
from benchmarks.photos.late_site import accuracies, run_sites, with_enough_sites
from benchmarks.stragglers.federation import sites_in
from quorate.infra import logs

HEADS = ["all sites", "synchronous", "slow site", "synchronous", "its work", "versions", "synchronous"]
SMALL_LORA = {"model": {"backbone": "small"}, "augment": ["crop", "flip", "turn"]}


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--method", "methods", multiple=True, default=("fedclip", "lora"), help="May be repeated.")
@click.option("--large", is_flag=True, help="The slow site also gets three fifths of the other sites' images.")
@click.option("--seed", type=int, default=0)
def main(sets: tuple[Path, ...], methods: tuple[str, ...], large: bool, seed: int) -> None:
    """Each of SETS has the folders of up to four owners. The largest is split until there are four.

    `lora` tunes the backbone `small`. The slow site's work is in percent of what it does in synchronous rounds.
    """
    logs.set_up_library()
    rows = []
    for images in map(with_enough_sites, sets):
        for method in methods:
            figures = np.mean([compared(images, method, slow, large, seed) for slow in sites_in(images)], axis=0)
            rows.append([images.name, method, *(f"{figure:.1f}" for figure in figures)])
    click.echo(markdown.table(["set", "method", *HEADS], rows))


def compared(images: Path, method: str, slow: str, is_large: bool, seed: int) -> list[float]:
    """The figures of HEADS, with accuracies in percent."""
    sites, changes = sites_in(images), {"seed": seed, **(SMALL_LORA if method == "lora" else {})}
    with TemporaryDirectory(prefix="quorate-bench-") as folder:
        train, test = _divided(images, Path(folder), slow, is_large)
        trials = run_sites(train, method, None, slow, **changes), run_sites(train, method, None, None, **changes)
        models = [trial.final for trial in trials]
        scores = 100 * np.array([accuracies(trials[0], models, test / site) for site in sites])
    work, whole = (sum(c.steps.portion.share for c, _ in trial.sent if c.name == slow) for trial in trials)
    figures = [*scores.mean(axis=0), *scores[sites.index(slow)], 100 * work / whole, *(t.versions for t in trials)]
    click.echo(f"{images.name}, {method}, {slow} is slow: {' '.join(f'{n:.1f}' for n in figures)}", err=True)
    return figures


def _divided(images: Path, to: Path, slow: str, is_large: bool) -> tuple[Path, Path]:
    """Copy the images into a folder for training and one for the test."""
    sites, train, test = sites_in(images), to / "train", to / "test"
    for number, file in enumerate(sorted(images.glob("*/*/*"))):
        site, label, name = file.relative_to(images).parts
        if number % len(sites) == sites.index(slow):
            copy = test / site / label / name
        else:
            copy = train / (slow if is_large and number % 5 < 3 else site) / label / f"{site}-{name}"
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(file, copy)
    return train, test


if __name__ == "__main__":
    main()
