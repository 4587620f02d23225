"""`python -m benchmarks.stragglers.noise IMAGES`: default sites beside a slow one, against synchronous rounds.

Every site adds all the noise. Both kinds of runs take turns in one federation, so they meet the same load. A quarter of
each site's images stays outside the runs, and tests their models.
"""

import json
import math
import shutil
import signal
from contextlib import closing
from pathlib import Path
from statistics import fmean, median
from tempfile import TemporaryDirectory

import click
import yaml

from benchmarks import markdown
from benchmarks.machine import ROOT
from benchmarks.photos.sets import split_copy, split_option
from benchmarks.stragglers.cases import LINE_BITS_PER_S, Case, Trouble
from benchmarks.stragglers.federation import Federation, sites_in
from benchmarks.stragglers.results import Trial
from benchmarks.stragglers.trial import measure
from quorate.workers.governance.site_file import SITE_FILE

POLICY = {"protection": "noise", "epsilon": 10_000}
"""The default level, with a budget for all the runs. Each of them takes the default epsilon."""
HEADS = ["method", "case", "default, s", "synchronous, s", "ratio", "of the rounds", "accuracy, %", "synchronous, %"]


class DefaultSites(Federation):
    """Sites at the level `noise`, without a key holder."""

    def prepare(self, case: Case) -> None:
        """Return when the sites are warm and idle, and have the line of the case."""
        self.line.bits_per_s = math.inf
        self.coordinator = self.coordinator or self._start_coordinator()
        if not self.members:
            self._join(self.sites)
        if self._warm_method != case.method:
            self._write_experiment(case.method)
            self.command("watch", self.submit("warm-up", case.method, *case.baseline.overrides))
            self._warm_method = case.method
        self._wait_until_idle()
        self.line.bits_per_s = LINE_BITS_PER_S if case.trouble == "slow-line" else math.inf

    def accuracy(self, run: str, images: Path) -> float:
        """Return that of a run's joint model, in percent."""
        found = json.loads(self.command("evaluate", run, str(images), "--json"))
        return 100 * float(found["scores"]["accuracy"]["value"])

    def _set_up(self, site: str, folder: Path) -> list[str]:
        classes = sorted(path.name for path in (self.images / site).iterdir())
        written = {"data": {"params": {"root": str(self.images / site)}}, "classes": classes, "policy": POLICY}
        (folder / SITE_FILE).write_text(yaml.safe_dump(written), encoding="utf-8")
        return []


@click.command()
@click.argument("images", type=click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path))
@click.option("--method", "methods", multiple=True, default=("logistic", "fedclip"), help="May be repeated.")
@click.option("--case", "troubles", type=click.Choice(["slow", "slow-line"]), multiple=True, default=("slow",))
@click.option("--repeats", type=click.IntRange(1), default=5, help="Pairs of runs.")
@click.option("--set", "overrides", multiple=True, metavar="KEY=VALUE", help="Change the experiment of all runs.")
@split_option
def main(
    *, images: Path, methods: tuple[str, ...], troubles: tuple[Trouble, ...], repeats: int, overrides: tuple[str, ...],
    split: bool,
) -> None:  # fmt: skip
    """Each of the four folders in IMAGES is a site, and the last one is slow.

    Times are medians from `submit` to the final model, and the ratios are medians over the pairs. Accuracies are means.
    """
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # so that the servers and sites are stopped
    cases = [Case(method, trouble, has_noise=True) for method in methods for trouble in troubles]
    with TemporaryDirectory(prefix="quorate-bench-") as folder:
        train, test = _divided(split_copy(images) if split else images, Path(folder))
        with closing(DefaultSites(ROOT.resolve(), train, Path(folder) / "runs", overrides, 600)) as sites:
            rows = [_row(sites, case, test, repeats) for case in cases]
    click.echo(markdown.table(HEADS, rows))


def _row(sites: DefaultSites, case: Case, test: Path, repeats: int) -> list[str]:
    pairs = [(_valid(sites, case, seed), _valid(sites, case.baseline, seed)) for seed in range(repeats)]
    arms = list(zip(*pairs, strict=True))
    seconds = (median(trial.final_seconds for trial in arm) for arm in arms)
    ratio = median(ours.final_seconds / other.final_seconds for ours, other in pairs)
    of_rounds = median(_rounds_s(ours) / _rounds_s(other) for ours, other in pairs)
    accuracies = (fmean(sites.accuracy(trial.run, test) for trial in arm) for arm in arms)
    figures = [*(f"{s:.1f}" for s in seconds), f"{ratio:.2f}", f"{of_rounds:.2f}", *(f"{a:.1f}" for a in accuracies)]
    click.echo(f"{case.name}: {' '.join(figures)}", err=True)
    return [case.method, case.trouble, *figures]


def _valid(sites: DefaultSites, case: Case, seed: int) -> Trial:
    """Raises ClickException."""
    trial = measure(sites, case, seed)
    if not trial.is_valid:
        raise click.ClickException(f"run {trial.run} is {trial.status}: {'; '.join(trial.flaws)}")
    facts = f"updates {trial.counted}, seconds per task {trial.training_s}, load {trial.load}"
    click.echo(f"{trial.run}: {trial.final_seconds} s, rounds {_rounds_s(trial):.1f} s, {facts}", err=True)
    return trial


def _rounds_s(trial: Trial) -> float:
    """From the first training task to the last version."""
    return trial.timeline.versions[-1] - min(tasks[0].start for tasks in trial.timeline.tasks.values())


def _divided(images: Path, to: Path) -> tuple[Path, Path]:
    """Copy the images into the folders of the sites, and every fourth one into class folders for the test."""
    train, test = to / "train", to / "test"
    for site in sites_in(images):
        for number, file in enumerate(sorted((images / site).glob("*/*"))):
            copy = (train / site if number % 4 else test) / file.parent.name / f"{site}-{file.name}"
            copy.parent.mkdir(parents=True, exist_ok=True)
            shutil.copyfile(file, copy)
    return train, test


if __name__ == "__main__":
    main()
