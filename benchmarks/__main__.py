"""`python -m benchmarks [WHAT ...]`: measure all, or what is named, and write docs/benchmarks.md.

WHAT: memory, recovery, hostile, race. These two run only if you name them: `sprint` is the short part of `race` that
the page quotes, and `peers` runs the same work on other products, which it installs.

`page` only writes the page. `details` measures nothing, and prints the method and all stored figures of each benchmark.

The product imports nothing from this folder.
"""

import sys
import time
from collections.abc import Callable
from pathlib import Path

import click
from pydantic import BaseModel

from benchmarks import hostile, memory, page, race, recovery, saved_results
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


def _measures(cache: Path) -> dict[str, Callable[[], BaseModel]]:
    return {
        "memory": memory.measure,
        "recovery": recovery.measure,
        "hostile": lambda: hostile.measure(page.RESULTS / "hostile.json", cache, here()),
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
    unknown = set(what) - {*measures, "page"}
    if unknown:
        raise click.UsageError(f"no benchmark {', '.join(sorted(unknown))}; there are: {', '.join(measures)}")
    logs.setup("warning")
    page.RESULTS.mkdir(exist_ok=True)
    for name in what or [name for name in measures if name not in ("peers", "sprint")]:
        if name in measures:
            _measured(name, measures[name])
    page.write()
    click.echo(f"wrote {page.PAGE.relative_to(Path(__file__).parent.parent)}", err=True)


if __name__ == "__main__":
    sys.exit(main())
