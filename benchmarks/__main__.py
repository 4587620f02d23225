"""`python -m benchmarks [WHAT ...]`: measure all, or what is named, and write docs/benchmarks.md.

WHAT: overhead, throughput, memory, recovery, embedded, many, crowd, encode, epoch, accuracy,
hostile, first_run, race. `page` only writes the page, with what `make chaos` and `make soak` have kept by --record;
`tuning` chooses a preset once more, and `peers` runs the same work on other products, which it installs. `details`
measures nothing, and prints the method and all stored figures of every benchmark. `sprint` is the short part of `race`
that the page shows.
"""

import sys
import time
from collections.abc import Callable
from pathlib import Path

import click
from pydantic import BaseModel

from benchmarks import (
    accuracy,
    batched_training,
    embedded,
    encode,
    epoch,
    first_run,
    hostile,
    many_clients,
    memory,
    overhead,
    page,
    race,
    recovery,
    saved_results,
    throughput,
    tuning,
)
from benchmarks.machine import here
from benchmarks.peers import measurement as peers
from quorate.infra import logs, settings


def _measured(name: str, measure: Callable[[], BaseModel]) -> None:
    began = time.perf_counter()
    click.echo(f"{name}: load {here().load:g} ...", err=True)
    found = measure()
    if not isinstance(found, saved_results.Kept):  # that has been kept run by run
        (page.RESULTS / f"{name}.json").write_text(found.model_dump_json(indent=1) + "\n", encoding="utf-8")
    click.echo(f"{name}: {time.perf_counter() - began:.0f} s", err=True)


def _draw() -> None:
    from benchmarks import race_plot  # noqa: PLC0415 (matplotlib, which nothing else needs)

    if found := saved_results.newest(page.RESULTS / "race.json", race.Race, lambda r: not race.missing(r)):
        race_plot.draw(found, page.PAGE.parent / "images" / "race.png")


def _measures(cache: Path) -> dict[str, Callable[[], BaseModel]]:
    return {
        "overhead": overhead.measure,
        "throughput": throughput.measure,
        "memory": memory.measure,
        "recovery": recovery.measure,
        "embedded": lambda: embedded.measure(cache),
        "many": batched_training.measure,
        "crowd": many_clients.measure,
        "encode": encode.measure,
        "epoch": epoch.measure,
        "accuracy": lambda: accuracy.measure(page.RESULTS / "accuracy.json", cache, here()),
        "hostile": lambda: hostile.measure(page.RESULTS / "hostile.json", cache, here()),
        "first_run": first_run.measure,
        "race": lambda: race.measure(page.RESULTS / "race.json", cache, here()),
        "sprint": lambda: race.sprint(page.RESULTS / "race.json", cache, here()),
        "peers": lambda: peers.measure(page.RESULTS / "peers.json", cache),
    }


@click.command(help=__doc__)
@click.argument("what", nargs=-1)
def main(what: tuple[str, ...]) -> None:
    if what == ("details",):
        click.echo(page.details())
        return
    cache = settings.read().cache
    measures = _measures(cache)
    unknown = set(what) - {*measures, "page", "tuning"}
    if unknown:
        raise click.UsageError(f"no benchmark {', '.join(sorted(unknown))}; there are: {', '.join(measures)}")
    logs.setup("warning")
    page.RESULTS.mkdir(exist_ok=True)
    for name in what or [name for name in measures if name not in ("peers", "sprint")]:
        if name in measures:
            _measured(name, measures[name])
            if name == "race":
                _draw()
        elif name == "tuning":
            tuning.tune(page.RESULTS / "tuning.json", cache)
    page.write()
    click.echo(f"wrote {page.PAGE.relative_to(Path(__file__).parent.parent)}", err=True)


if __name__ == "__main__":
    sys.exit(main())
