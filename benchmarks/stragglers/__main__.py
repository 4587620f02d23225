"""`python -m benchmarks.stragglers IMAGES --beside CHECKOUT`."""

import signal
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

import click

from benchmarks.machine import ROOT, here
from benchmarks.photos.sets import split_copy, split_option
from benchmarks.stragglers import results
from benchmarks.stragglers.cases import CASES, DEATHS, GOAL_DEADLINES, LIMIT_DEADLINES, Case
from benchmarks.stragglers.federation import Federation, sites_in
from benchmarks.stragglers.page import duration, page, summary
from benchmarks.stragglers.results import Measured, Release, Trial
from benchmarks.stragglers.trial import measure

FOLDER = click.Path(exists=True, file_okay=False, resolve_path=True, path_type=Path)
NEW = click.Path(resolve_path=True, path_type=Path)


@click.command()
@click.argument("images", type=FOLDER)
@click.option("--beside", type=FOLDER, help="A checkout of another release, which is measured in turns with this one.")
@click.option("--only", type=click.Choice(list(CASES)), multiple=True, help="Measure this case; may be repeated.")
@split_option
@click.option("--repeats", type=click.IntRange(1), default=1, help="Runs per case and release.")
@click.option("--set", "overrides", multiple=True, metavar="KEY=VALUE", help="Change the experiment of all runs.")
@click.option("--keep", type=NEW, help="Keep the runs and logs in this new folder.")
@click.option("--to", type=NEW, default=results.FILE, help="The file of results.")
def main(
    *, images: Path, beside: Path | None, only: tuple[str, ...], repeats: int, overrides: tuple[str, ...],
    keep: Path | None, to: Path, split: bool,
) -> None:  # fmt: skip
    """Each folder in IMAGES is a site, and the last one has the trouble. Cases need three or four sites.

    A case with a dead site takes the healthy time from the file of results. If that has none for these images and
    settings, the healthy case is measured first.
    """
    if split:
        images = split_copy(images)
    sites = sites_in(images)
    only = only or tuple(name for name, case in CASES.items() if case.sites == len(sites))
    if {CASES[name].sites for name in only} != {len(sites)}:
        raise click.UsageError(f"{images} has {len(sites)} folders; the cases `masked4-*` need four, the others three")
    if keep and keep.exists():
        raise click.UsageError(f"{keep} exists already")
    for number in (signal.SIGTERM, signal.SIGHUP):
        if signal.getsignal(number) != signal.SIG_IGN:
            signal.signal(number, signal.default_int_handler)  # so that the servers and sites are stopped
    where = here()
    where.versions.pop("minio server", None)  # `quorate up` prefers SeaweedFS
    setting = Measured(where=where, images=images.name, overrides=overrides, troubled=sites[-1], releases=[])
    checkouts = {"this": ROOT.resolve()} | ({"beside": beside} if beside else {})
    with ExitStack() as cleanup:
        root = keep or Path(cleanup.enter_context(tempfile.TemporaryDirectory(prefix="quorate-bench-")))
        federations = [Federation(path, images, root / name, overrides, cleanup) for name, path in checkouts.items()]
        for case in chosen(only, results.read(to), setting, len(federations)):
            healthy = results.read(to)[case.healthy] if case.trouble in DEATHS else None
            releases = _in_turns(federations if case.is_compared else federations[:1], case, repeats, healthy)
            results.keep(to, case.name, setting.model_copy(update={"releases": releases}))
    measured = {name: found for name, found in results.read(to).items() if found.where == where}
    click.echo(page(measured))
    if len(sites) == 4:
        click.echo(f"\n{summary(measured)}")


def chosen(only: Sequence[str], stored: dict[str, Measured], setting: Measured, releases: int) -> list[Case]:
    """The cases in their order, with the healthy ones that they need and that are not stored."""
    known = {
        name
        for name, found in stored.items()
        if (found.images, found.overrides) == (setting.images, setting.overrides) and len(found.releases) >= releases
    }
    needed = {CASES[name].healthy for name in only if CASES[name].trouble in DEATHS} - known
    return [case for name, case in CASES.items() if not only or name in only or name in needed]


def _in_turns(federations: list[Federation], case: Case, repeats: int, healthy: Measured | None) -> list[Release]:
    bases = dict(zip(federations, (release.typical for release in healthy.releases), strict=False)) if healthy else {}
    if not all(base.has_result for base in bases.values()):
        raise click.ClickException(f"{case.name} needs the time of {case.healthy}, whose run has no result")
    limits = {federation: base.plus_deadlines(LIMIT_DEADLINES) for federation, base in bases.items()}
    goals = {federation: base.plus_deadlines(GOAL_DEADLINES) for federation, base in bases.items()}
    trials: dict[Federation, list[Trial]] = {federation: [] for federation in federations}
    for federation in federations * repeats:
        trial = measure(federation, case, limits.get(federation))
        trials[federation].append(trial)
        click.echo("; ".join([f"{case.name}, {federation.root.name}: {duration(trial)}", *trial.flaws]), err=True)
    return [Release(version=f.version, commit=f.commit, trials=own, goal_s=goals.get(f)) for f, own in trials.items()]


if __name__ == "__main__":
    main()
