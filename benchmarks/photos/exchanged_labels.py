"""How often a simulation notices that an owner has exchanged two labels: see docs/reference/measurements.md.

The limits of the check were chosen with `small` on rotated digits, blood-cells, cracks and trashnet.
"""

from collections.abc import Iterator
from itertools import combinations
from pathlib import Path

import click
import numpy as np
import torch

from benchmarks import markdown
from benchmarks.photos.sets import sets_in
from quorate.data.encoding.features import Features
from quorate.data.images import Indices
from quorate.infra import logs, plugins, settings
from quorate.learning.linear.label_transfer import Sample, exchanges
from quorate.schemas.base import Choice

HEAD = ("set", "owners", "honest, stopped", "exchanged, stopped", "owner named")
DRAWS, SWAPS, FEWEST = 3, 6, 10
BACKBONES = {
    "small": Choice(name="small"),
    "siglip": Choice(name="open_clip", params={"repo": "google/siglip-base-patch16-224"}),
}


@click.command()
@click.argument("sets", type=click.Path(exists=True, file_okay=False, path_type=Path))
@click.option("--backbone", type=click.Choice(list(BACKBONES)), default="siglip")
def main(sets: Path, backbone: str) -> None:
    """SETS has a folder for each data set, with `OWNER/CLASS/FILE` or `CLASS/FILE`."""
    logs.set_up_library()
    features = Features(plugins.load("quorate.models", BACKBONES[backbone]), settings.read().cache)
    found = list[list[str]]()
    for folder in sets_in(sets):
        files = sorted(file for file in folder.rglob("*") if file.suffix.lower() in (".jpg", ".jpeg", ".png"))
        found += rows(folder.name, files, features.images(files).features)
    click.echo(markdown.table(list(HEAD), found))


def rows(name: str, files: list[Path], x: torch.Tensor) -> Iterator[list[str]]:
    """A row for each way to divide the set.

    Honest runs are of all owners, and of each two. An exchange is of two classes with ten images each at the owner.
    """
    y, real = (np.unique([file.parts[place] for file in files], return_inverse=True)[1] for place in (-2, -3))
    classes = tuple(map(str, range(y.max() + 1)))
    random = np.random.default_rng(0)
    ways = {"real": [real]} if real.any() else {}
    ways["4, Dirichlet 1"] = [_dirichlet(y, random) for _ in range(DRAWS)]
    for way, divisions in ways.items():
        alarms, stopped, named = [], [], []
        for owners in divisions:
            samples = {str(own): _sample(x, y, owners == own) for own in np.unique(owners)}
            runs = [samples, *map(dict, combinations(samples.items(), 2) if len(samples) > 2 else ())]
            alarms += [bool(exchanges(run, classes)) for run in runs]
            swaps = list(_swaps(samples, len(classes)))
            for place in random.permutation(len(swaps))[: SWAPS * DRAWS // len(divisions)]:
                owner, pair = swaps[place]
                found = exchanges(samples | {owner: samples[owner].exchanged(pair)}, classes)
                stopped.append(bool(found))
                named.append([(own.fewer, own.classes) for own in found] == [((owner,), tuple(map(str, pair)))])
        yield [f"`{name}`", way, *(f"{sum(own)} of {len(own)}" for own in (alarms, stopped)), str(sum(named))]


def _dirichlet(y: Indices, random: np.random.Generator) -> Indices:
    shares = random.dirichlet([1] * 4, y.max() + 1)
    return np.array([random.choice(4, p=shares[label]) for label in y])


def _sample(x: torch.Tensor, y: Indices, is_own: np.ndarray) -> Sample:
    return Sample(x[torch.from_numpy(is_own)], torch.from_numpy(y[is_own]), torch.arange(int(is_own.sum())))


def _swaps(samples: dict[str, Sample], classes: int) -> Iterator[tuple[str, tuple[int, int]]]:
    for owner, sample in samples.items():
        common = (sample.sizes(classes) >= FEWEST).nonzero()[:, 0].tolist()
        yield from ((owner, pair) for pair in combinations(common, 2))


if __name__ == "__main__":
    main()
