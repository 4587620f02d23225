"""What it costs to end a run when the model has converged, and to go on beside a slow owner: docs/benchmarks.md.

Two defaults of `logistic` rest on it (0.16.0). Without the longer steps, ending early cost 0.3 points instead of 0.04;
their length was chosen on blood-cells, brain-mri, groceries, trashnet and the icons. A slow owner lost up to 1.6 points
with two updates, and 1.0 with `min_updates: 3`.

On the other five sets, ending early cost nothing on average. The worst single run on the nine sets lost 0.9 points. The
published run with 140 images had every fifth image of trashnet.
"""

import json
from collections import defaultdict
from collections.abc import Callable, Iterator
from contextlib import chdir
from functools import partial
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

import click

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import LAST_ONLY, Changes
from benchmarks.photos.sets import split_copy, split_option
from quorate.infra import logs
from quorate.schemas.earlier_defaults import NEWEST_DEFAULTS
from quorate.schemas.report import Report

SLOW_S = 50.0
"""The simulated seconds that a slow owner needs for a task. The others need one."""

ALL_ROUNDS: Changes = {"tolerance": 0, "server_lr": 1}
"""The 20 rounds of an experiment without a tolerance."""

Run = Callable[..., Report]
Figures = Iterator[tuple[str, float]]
"""Numbers by the name of their column."""


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--seeds", default=1, help="How many runs each figure is the mean of.")
@click.option("--error-rate", "rate", type=float, help="Measure the promise of this error rate.")
@click.option("--slow", is_flag=True, help="Make each owner slow in turn.")
@click.option("--count", "counts", multiple=True, type=int, help="With --slow: also end after so many of its updates.")
@click.option("--method", default="logistic")
@click.option("--masks", is_flag=True, help="Use secure aggregation.")
@split_option
def main(
    *, sets: tuple[Path, ...], seeds: int, rate: float | None, slow: bool, counts: tuple[int, ...], method: str,
    masks: bool, split: bool,
) -> None:  # fmt: skip
    """Each of SETS is a folder that `quorate init` reads."""
    logs.set_up_library()
    measure: Callable[[Run], Figures] = against_all_rounds
    if slow:
        measure = partial(with_slow_owners, counts=counts)
    elif rate:
        measure = partial(with_error_rate, rate=rate)
    rows = {}
    for images in map(split_copy, sets) if split else sets:
        found = defaultdict[str, list[float]](list)
        with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
            experiment = quorate.init(images, method=method, defaults=NEWEST_DEFAULTS, verbose=False)
            experiment |= {"evaluate": LAST_ONLY, "secure_aggregation": masks}
            for seed in range(seeds):
                run = partial(_run, experiment, seed=seed)
                for column, value in measure(run):
                    found[column].append(value)
        rows[images.name] = {column: fmean(values) for column, values in found.items()}
        click.echo(f"{images.name}: {dict(found)}", err=True)
    rows["mean"] = {column: fmean(row[column] for row in rows.values()) for column in found}
    cells = [[name, *(f"{value:.1f}" for value in row.values())] for name, row in rows.items()]
    click.echo(markdown.table(["set", *found], cells))


def against_all_rounds(run: Run) -> Figures:
    """The settled model beside that of 20 rounds."""
    settled = run()
    yield "rounds", settled.version
    for arm, report in {"settled": settled, "20 rounds": run(rounds=ALL_ROUNDS)}.items():
        doubt = report.reliability
        assert doubt and doubt.confidence and doubt.accuracy and report.accuracy.mean
        yield f"accuracy: {arm}", 100 * report.accuracy.mean
        yield f"confidence minus accuracy: {arm}", 100 * (doubt.confidence - doubt.accuracy)


def with_error_rate(run: Run, rate: float) -> Figures:
    """How many test images the settled model answers if it promises an error rate, and how many answers are wrong.

    A run that cannot prove the rate answers nothing, and counts as 0 in both figures.
    """
    doubt = run(evaluate={"error_rate": rate}).reliability
    owners = doubt.answers.values() if doubt else ()
    answered = sum(owner.answered for owner in owners)
    yield "answered", 100 * answered / max(1, sum(owner.images for owner in owners))
    yield "wrong", 100 * sum(owner.wrong for owner in owners) / max(1, answered)


def with_slow_owners(run: Run, counts: tuple[int, ...]) -> Figures:
    """Each owner's own accuracy without a straggler, and in the runs in which it is the slow one."""
    arms: dict[str, Changes] = {f"{n} updates": {"rounds": {"tolerance": 1, "min_updates": n}} for n in counts}
    arms["as written"] = {}
    for owner, accuracy in run().accuracy.final.items():
        yield "nobody is slow", 100 * (accuracy or 0.0)
        Path("trace.json").write_text(json.dumps({owner: SLOW_S}), encoding="utf-8")
        for arm, changes in arms.items():
            report = run(simulate={"latency": {"name": "trace", "params": {"file": "trace.json"}}}, **changes)
            yield arm, 100 * (report.accuracy.final[owner] or 0.0)
        yield "all owners", 100 * (report.accuracy.mean or 0.0)
        yield "its updates", report.ledger[owner].accepted + report.ledger[owner].late
        yield "versions", report.version


def _run(experiment: Changes, **changes: Any) -> Report:
    return quorate.run(experiment, verbose=False, **changes).details


if __name__ == "__main__":
    main()
