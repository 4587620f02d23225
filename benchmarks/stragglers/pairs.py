"""`python -m benchmarks.stragglers.pairs IMAGES`: default rounds beside a slow site, against synchronous ones.

Both kinds of runs take turns in one federation without masks, so they meet the same load. The runs of a pair have the
same seed. A quarter of each site's images stays outside the runs. These are the public images of methods that distil.
They also test the models of runs with noise, whose sites send no exact scores.
"""

import json
import math
import shutil
import signal
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import replace
from pathlib import Path
from statistics import fmean, median
from tempfile import TemporaryDirectory

import click
import yaml

from benchmarks import markdown
from benchmarks.machine import ROOT
from benchmarks.photos.sets import split_copy, split_option
from benchmarks.stragglers.cases import LINE_BITS_PER_S, Case, Protection, Trouble
from benchmarks.stragglers.federation import Federation, sites_in
from benchmarks.stragglers.results import Trial
from benchmarks.stragglers.trial import measure
from quorate.workers.governance.site_file import SITE_FILE

METHODS = ("perada", "user_centric", "licfl", "feddf", "fedmd", "zoopfl")
DISTILLING = ("perada", "feddf", "fedmd")
POLICIES = {"none": {"protection": "none"}, "noise": {"protection": "noise", "epsilon": 10_000}}
"""The budget suffices for all the runs. Each of them takes the default epsilon."""
HEADS = [
    "method", "case", "default, s", "synchronous, s", "ratio", "of the rounds", "healthy", "mean accuracy, %",
    "slow site, %",
]  # fmt: skip


class Unmasked(Federation):
    """Sites at one level, without a key holder. outside: the images that no site has."""

    def __init__(self, images: Path, root: Path, protection: Protection, overrides: Sequence[str]) -> None:
        train, self.outside = _divided(images, root)
        self.protection = protection
        super().__init__(ROOT.resolve(), train, root / "runs", overrides, 600)

    def prepare(self, case: Case) -> None:
        """Return when the sites are warm and idle, and have the line of the case."""
        self.line.bits_per_s = math.inf
        self.coordinator = self.coordinator or self._start_coordinator()
        if not self.members:
            self._join(self.sites)
        if self._warm_method != case.method:
            self._write_experiment(case.method)
            self.command("watch", self.submit("warm-up", case.method, *case.baseline.overrides, "rounds.versions=3"))
            self._warm_method = case.method
        self._wait_until_idle()
        self.line.bits_per_s = LINE_BITS_PER_S if case.trouble == "slow-line" else math.inf

    def accuracies(self, trial: Trial) -> tuple[float | None, float | None]:
        """Return the mean accuracy and that of the slow site, as far as they are known."""
        if self.protection == "none":
            return trial.accuracy, trial.accuracies[self.troubled]
        found = json.loads(self.command("evaluate", trial.run, str(self.outside), "--json"))
        return found["scores"]["accuracy"]["value"], None

    def _set_up(self, site: str, folder: Path) -> list[str]:
        classes = sorted(path.name for path in (self.images / site).iterdir())
        data = {"params": {"root": str(self.images / site)}}
        written = {"data": data, "classes": classes, "policy": POLICIES[self.protection]}
        (folder / SITE_FILE).write_text(yaml.safe_dump(written), encoding="utf-8")
        return []

    def _options_of_init(self, method: str) -> list[str]:
        public = [f"--public={self.outside}"] if method in DISTILLING else []
        return [*super()._options_of_init(method), *public]


@click.command()
@click.argument("images", type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path))
@click.option("--protection", type=click.Choice(list(POLICIES)), default="none", help="The level of the sites.")
@click.option("--method", "methods", multiple=True, default=METHODS, help="May be repeated.")
@click.option("--case", "troubles", type=click.Choice(["slow", "slow-line"]), multiple=True, default=("slow",))
@click.option("--repeats", type=click.IntRange(1), default=3, help="Pairs of runs.")
@click.option("--set", "overrides", multiple=True, metavar="KEY=VALUE", help="Change the experiment of all runs.")
@click.option("--keep", type=click.Path(resolve_path=True, path_type=Path), help="Keep the runs in this new folder.")
@split_option
def main(
    *, images: Path, protection: Protection, methods: tuple[str, ...], troubles: tuple[Trouble, ...], repeats: int,
    overrides: tuple[str, ...], keep: Path | None, split: bool,
) -> None:  # fmt: skip
    """Each of the four folders in IMAGES is a site, and the last one is slow.

    Times are medians from `submit` to the final model, and the ratios are medians over the pairs. `healthy` is the
    ratio of one run without a slow site. Accuracies are means, with those of the synchronous runs in parentheses.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers and sites are stopped
    cases = [Case(method, trouble, protection=protection) for method in methods for trouble in troubles]
    images = split_copy(images) if split else images
    with (
        TemporaryDirectory(prefix="quorate-bench-") as folder,
        closing(Unmasked(images, keep or Path(folder), protection, overrides)) as sites,
    ):
        rows = [_row(sites, case, repeats) for case in cases]
    click.echo(markdown.table(HEADS, rows))


def _row(sites: Unmasked, case: Case, repeats: int) -> list[str]:
    pairs = [(_valid(sites, case, seed), _valid(sites, case.baseline, seed)) for seed in range(repeats)]
    arms = list(zip(*pairs, strict=True))
    seconds = (f"{median(trial.final_seconds for trial in arm):.1f}" for arm in arms)
    ratio = median(ours.final_seconds / other.final_seconds for ours, other in pairs)
    of_rounds = median(_rounds_s(ours) / _rounds_s(other) for ours, other in pairs)
    healthy_s = _valid(sites, replace(case, trouble="healthy"), 0).final_seconds
    healthy = healthy_s / median(other.final_seconds for _, other in pairs)
    figures = [*seconds, *(f"{share:.2f}" for share in (ratio, of_rounds, healthy)), *_accuracy_cells(sites, arms)]
    click.echo(f"{case.name}: {' | '.join(figures)}", err=True)
    return [case.method, case.trouble, *figures]


def _accuracy_cells(sites: Unmasked, arms: Sequence[Sequence[Trial]]) -> Iterator[str]:
    columns = (zip(*map(sites.accuracies, arm), strict=True) for arm in arms)
    for ours, theirs in zip(*columns, strict=True):
        yield "" if None in (*ours, *theirs) else f"{100 * fmean(ours):.1f} ({100 * fmean(theirs):.1f})"


def _valid(sites: Unmasked, case: Case, seed: int) -> Trial:
    """Raises ClickException."""
    trial = measure(sites, case, seed, f"seed={seed}")
    if not trial.is_valid:
        raise click.ClickException(f"run {trial.run} is {trial.status}: {'; '.join(trial.flaws)}")
    facts = f"updates {trial.counted}, seconds per task {trial.training_s}, load {trial.load}"
    click.echo(f"{trial.run}: {trial.final_seconds} s, rounds {_rounds_s(trial):.1f} s, {facts}", err=True)
    return trial


def _rounds_s(trial: Trial) -> float:
    """From the first training task to the last version."""
    return trial.timeline.versions[-1] - min(tasks[0].start for tasks in trial.timeline.tasks.values())


def _divided(images: Path, to: Path) -> tuple[Path, Path]:
    """Copy the images into the folders of the sites, and every fourth one into class folders outside them."""
    train, outside = to / "train", to / "outside"
    for site in sites_in(images):
        for number, file in enumerate(sorted((images / site).glob("*/*"))):
            copy = (train / site if number % 4 else outside) / file.parent.name / f"{site}-{file.name}"
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
    return train, outside


if __name__ == "__main__":
    main()
