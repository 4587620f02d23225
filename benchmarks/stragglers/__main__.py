"""`python -m benchmarks.stragglers IMAGES --beside CHECKOUT`."""

import signal
import tempfile
import time
import traceback
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path

import click

from benchmarks.machine import ROOT, here
from benchmarks.photos.sets import split_copy, split_option
from benchmarks.stragglers import results
from benchmarks.stragglers.cases import CASES, RELEASE_GOALS, SITES, Case
from benchmarks.stragglers.federation import Federation, sites_in, thinned
from benchmarks.stragglers.page import duration, goals, summary
from benchmarks.stragglers.results import Measured, Release, Trial
from benchmarks.stragglers.trial import measure

FOLDER = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)
NEW = click.Path(resolve_path=True, path_type=Path)


class Federations:
    """One for each checkout, by its name. Only one uses the CPU at a time."""

    def __init__(
        self, checkouts: dict[str, Path], images: Path, root: Path, overrides: Sequence[str], limit_s: float
    ) -> None:
        self.checkouts, self.images, self.root = checkouts, images, root
        self.overrides, self.limit_s = overrides, limit_s
        self._live: dict[str, Federation] = {}
        self._made: Counter[str] = Counter()

    def in_turns(self, case: Case, repeats: int) -> Iterator[list[Release]]:
        """After each run, all runs so far. The other release takes part only in some cases."""
        names = list(self.checkouts)[: None if case.trouble in RELEASE_GOALS else 1]
        trials: dict[Federation, list[Trial]] = {}
        for seed, name in ((seed, name) for seed in range(repeats) for name in names):
            federation = self._switch_to(name)
            trial = measure(federation, case, seed)
            trials.setdefault(federation, []).append(trial)
            _say("; ".join([f"{case.name}, {name}: {duration(trial)}", *trial.flaws]))
            yield [Release(version=f.version, commit=f.commit, trials=own) for f, own in trials.items()]

    def close(self) -> None:
        """Stop all processes. The next case starts new ones, in a new folder."""
        with ExitStack() as cleanup:
            while self._live:
                cleanup.callback(self._live.popitem()[1].close)

    def _switch_to(self, name: str) -> Federation:
        for other in self._live.keys() - {name}:
            self._live[other].freeze()
        if name not in self._live:
            self._made[name] += 1
            folder = self.root / (name if self._made[name] == 1 else f"{name}-{self._made[name]}")
            self._live[name] = Federation(self.checkouts[name], self.images, folder, self.overrides, self.limit_s)
        return self._live[name]


@click.command()
@click.argument("images", type=FOLDER)
@click.option("--beside", type=FOLDER, help="A checkout of another release, for healthy and first runs in turns.")
@click.option("--only", type=click.Choice(list(CASES)), multiple=True, help="Measure this case; may be repeated.")
@split_option
@click.option("--every", type=click.IntRange(1), default=1, help="Use one image in so many.")
@click.option("--repeats", type=click.IntRange(1), default=1, help="Runs per case and release.")
@click.option("--set", "overrides", multiple=True, metavar="KEY=VALUE", help="Change the experiment of all runs.")
@click.option("--limit", type=click.FloatRange(1), default=600, help="Cancel a run after so many seconds.")
@click.option("--keep", type=NEW, help="Keep the runs and logs in this new folder.")
@click.option("--to", type=NEW, default=results.FILE, help="The file of results.")
def main(
    *, images: Path, beside: Path | None, only: tuple[str, ...], repeats: int, overrides: tuple[str, ...],
    limit: float, keep: Path | None, to: Path, split: bool, every: int,
) -> None:  # fmt: skip
    """Each of the four folders in IMAGES is a site, and the last one has the trouble.

    Each run is saved at once, so Ctrl-C loses only the current one. A case that fails does not stop the others.
    """
    if split:
        images = split_copy(images)
    if every > 1:
        images = thinned(images, every, _scratch())
    if len(sites := sites_in(images)) != SITES:
        raise click.UsageError(f"the cases need {SITES} sites, not {len(sites)}; --split makes two of the largest")
    if keep and keep.exists():
        raise click.UsageError(f"{keep} exists already")
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)  # so that the servers and sites are stopped
    where = here()
    where.versions.pop("minio server", None)  # `quorate up` prefers SeaweedFS
    setting = Measured(where=where, images=images.name, overrides=overrides, troubled=sites[-1], releases=[])
    checkouts = {"this": ROOT.resolve()} | ({"beside": beside} if beside else {})
    root = keep or _scratch()
    with closing(Federations(checkouts, images, root, overrides, limit)) as federations:

        def measure_and_keep(case: Case) -> None:
            for releases in federations.in_turns(case, repeats):
                results.keep(to, case.name, setting.model_copy(update={"releases": releases}))

        cases = [case for name, case in CASES.items() if name in only or not only]
        failed = failures(cases, measure_and_keep, federations.close)
    measured = {name: found for name, found in results.read(to).items() if found.is_like(setting)}
    click.echo("\n".join([summary(measured), *goals(measured)]))
    if failed:
        raise click.ClickException(f"these cases failed: {', '.join(failed)}")


def failures(cases: Sequence[Case], attempt: Callable[[Case], None], recover: Callable[[], None]) -> list[str]:
    """Attempt each case, and recover after one that fails. Returns the names of those."""
    failed = []
    for case in cases:
        try:
            attempt(case)
        except Exception:  # whatever it is, the later cases may do without it
            _say(f"{case.name} failed:\n{traceback.format_exc()}")
            failed.append(case.name)
            recover()
    return failed


def _scratch() -> Path:
    return Path(click.get_current_context().with_resource(tempfile.TemporaryDirectory(prefix="quorate-bench-")))


def _say(text: str) -> None:
    click.echo(f"{time.strftime('%H:%M:%S')} {text}", err=True)


if __name__ == "__main__":
    main()
