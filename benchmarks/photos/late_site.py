"""The accuracy of a run without masks that starts without one of four sites, beside that of synchronous rounds.

The sites are real workers in one process and virtual time. Each is late in turn, and each time another quarter of all
images stays outside the runs to test them.
"""

import shutil
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

import click
import numpy as np

import quorate
from benchmarks import markdown
from benchmarks.photos.sets import split_copy
from benchmarks.stragglers.cases import SLOWER_BY
from benchmarks.stragglers.federation import sites_in
from quorate.api.functions import read
from quorate.compute.tensors import Tensors
from quorate.data.splitting.owners import read_owners
from quorate.infra import logs, settings
from quorate.infra.plugins import load
from quorate.learning.method import Client, Update
from quorate.learning.pipeline import encode_update
from quorate.learning.training import accuracy
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.experiment import Data
from quorate.schemas.messages import ALL
from quorate.schemas.run_records import Event
from quorate.workers.execution.resources import Resources
from tests.support.hospitals import Federation, Trouble

SITES, ENCODING_S = 4, 300.0
UNSCORED = {"every": 0, "final": False, "alone": False, "personal": False}
HEADS = ["ready sites, early", "synchronous", "all sites, final", "synchronous", "late site", "synchronous", "versions"]


@dataclass(frozen=True)
class Trial:
    """sent: the plain updates. versions: since the late site has joined.

    early: the model at that time; empty if the start has waited for all sites.
    """

    sent: list[tuple[Client, Update]]
    early: Tensors
    final: Tensors
    versions: int


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--method", "methods", multiple=True, default=("fedclip", "logistic"), help="May be repeated.")
@click.option("--own-class", help="Only the late site trains on this class, and only its images are scored.")
def main(sets: tuple[Path, ...], methods: tuple[str, ...], own_class: str | None) -> None:
    """Each of SETS has the folders of up to four owners. The largest is split until there are four."""
    logs.set_up_library()
    rows = []
    for images in map(with_enough_sites, sets):
        for method in methods:
            figures = np.mean([compared(images, method, late, own_class) for late in sites_in(images)], axis=0)
            rows.append([images.name, method, *(f"{figure:.1f}" for figure in figures)])
    click.echo(markdown.table(["set", "method", *HEADS], rows))


def with_enough_sites(images: Path) -> Path:
    return images if len(sites_in(images)) >= SITES else with_enough_sites(split_copy(images))


def compared(images: Path, method: str, late: str, own_class: str | None) -> list[float]:
    """The figures of HEADS, with accuracies in percent."""
    sites = sites_in(images)
    with TemporaryDirectory(prefix="quorate-bench-") as folder:
        train, test = Path(folder, "train"), Path(folder, "test")
        for number, file in enumerate(sorted(images.glob("*/*/*"))):
            is_tested = number % len(sites) == sites.index(late)
            site, label, _ = file.relative_to(images).parts
            if own_class is None or (label == own_class if is_tested else label != own_class or site == late):
                copy = (test if is_tested else train) / file.relative_to(images)
                copy.parent.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(file, copy)
        trial, expected = run_sites(train, method, late), run_sites(train, method, secure_aggregation=False)
        if not trial.early:
            raise click.ClickException(f"method {method} does not start without {late}")
        models = (trial.early, trial.final, expected.final)
        early, final, synchronous = np.array([accuracies(trial, models, test / site) for site in sites]).T
    is_late = np.array(sites) == late
    groups = (early[~is_late], synchronous[~is_late], final, synchronous, final[is_late], synchronous[is_late])
    figures = [*(100 * float(group.mean()) for group in groups), trial.versions]
    click.echo(f"{images.name}, {method}, {late} is late: {' '.join(f'{n:.1f}' for n in figures)}", err=True)
    return figures


def run_sites(images: Path, method: str, late: str | None = None, slow: str | None = None, **changes: object) -> Trial:
    """Run what `init` writes. Without a late or slow site, each round needs all.

    The late site encodes for minutes. The slow one needs SLOWER_BY seconds for a whole task, and the others one.
    The run has masks unless a site is late, because a masked start would wait for it.
    """
    sites, written = sites_in(images), quorate.init(images, method=method, verbose=False)
    del written["data"]
    rounds = {} if late or slow else {"quorum": len(sites), "floor": len(sites)}
    written |= {"sites": sites, "secure_aggregation": not late, "rounds": rounds, "evaluate": UNSCORED}
    with (
        TemporaryDirectory(prefix="quorate-bench-") as folder,
        patch("quorate.workers.execution.client_tasks.encode_update", wraps=encode_update) as encoding,
    ):
        Path(folder, "cache").symlink_to(settings.read().cache.absolute())
        troubles, seconds = ([Trouble(late, "encode", seconds=ENCODING_S)], {late: 0.0}) if late else ([], {})
        seconds = dict.fromkeys(sites, 1.0) | {slow: SLOWER_BY} if slow else seconds
        federation, early = Federation(Path(folder), images, troubles, seconds=seconds), dict[int, Tensors]()
        commits = Commits("r", federation.runtime().blobs)

        def keep_early(event: Event) -> None:
            if event.event == "joined" and (commit := commits.last()):
                early[commit.version] = commits.get_model(commit.models[commit.version][ALL])

        outcome = federation.run(read(written | changes, "r", {}), watch=keep_early)
    joined, sent = max(early, default=0), [call.args for call in encoding.call_args_list]
    return Trial(sent, early.get(joined, {}), outcome.tensors[ALL], outcome.report.version - joined)


def accuracies(trial: Trial, models: Sequence[Tensors], images: Path) -> list[float]:
    """Of each model, on the images of one site."""
    setting, cache = trial.sent[-1][0].setting, settings.read().cache
    (owner,) = read_owners(Data(params={"root": str(images)}), seed=0, cache=cache, site=images.name).clients.values()
    method, resources = load("quorate.learning.methods", setting.experiment.method), Resources(cache)
    examples = (
        resources.examples(setting, owner)[0] if method.traits.cached else resources.image_examples(setting, owner)
    )
    return [accuracy(method.restore(setting, ALL, model), examples) for model in models]


if __name__ == "__main__":
    main()
