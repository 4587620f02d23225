"""What it costs to end a run when the model has converged, and to go on beside a slow owner.

docs/reference/measurements.md has the figures of the first, and docs/benchmarks.md those of the second.

Two defaults of `logistic` rest on it. Without the longer steps, ending early cost 0.3 points instead of 0.04;
their length was chosen on blood-cells, brain-mri, groceries, trashnet and the icons.

On the other five sets, ending early cost nothing on average. The worst single run on the nine sets lost 0.9 points. The
published run with 140 images had every fifth image of trashnet.

Beside a slow owner, two larger sets were measured with masks, in rounds that did not wait (Intel Xeon). 10,000
images of `benchmarks.made_up` ended after two of its answers, which cost it 1.4 points. The 41 classes of
`--pool` converge slowly, so that run went on to five answers, and cost it 0.4.
"""

import json
import shutil
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from contextlib import chdir
from functools import partial
from pathlib import Path
from statistics import fmean
from tempfile import TemporaryDirectory
from typing import Any

import click
import numpy as np
import yaml

import quorate
from benchmarks import markdown
from benchmarks.photos.experiments import LAST_ONLY, Changes
from benchmarks.photos.late_site import SITES, UNSCORED, with_enough_sites
from benchmarks.stragglers.cases import SLOWER_BY
from benchmarks.stragglers.federation import sites_in
from quorate.infra import logs
from quorate.schemas.names import reading
from quorate.schemas.report import Report

SLOW_RUN: Changes = {
    "secure_aggregation": False,  # masked rounds of `logistic` wait for the slow owner
    "evaluate": UNSCORED,
    "simulate": {"latency": {"name": "trace", "params": {"file": "trace.json"}}},
}
"""The slow owner needs SLOWER_BY simulated seconds for a task, and the others need one."""

ALL_ROUNDS: Changes = {"tolerance": 0, "server_lr": 1}
"""The 20 rounds of an experiment without a tolerance."""

Run = Callable[..., Report]
Figures = Iterator[tuple[str, float]]
"""Numbers by the name of their column."""


@click.command()
@click.argument("sets", nargs=-1, required=True, type=click.Path(exists=True, resolve_path=True, path_type=Path))
@click.option("--seeds", default=1, help="How many runs each figure is the mean of.")
@click.option("--error-rate", "rate", type=float, help="Measure the promise of this error rate.")
@click.option("--slow", default=0, help="Make so many owners slow in turn. The sets need folders of owners.")
@click.option("--own-class", is_flag=True, help="With --slow: that owner gets all images of one of its classes.")
@click.option("--pool", is_flag=True, help="Make one set of all.")
@click.option("--method", default="logistic")
@click.option("--changes", default="{}", help="Keys of the experiment, in YAML.")
def main(
    *, sets: tuple[Path, ...], seeds: int, rate: float | None, slow: int, own_class: bool, pool: bool, method: str,
    changes: str,
) -> None:  # fmt: skip
    """Each of SETS is a folder that `quorate init` reads. With --slow, it is split into four owners."""
    logs.set_up_library()
    measure = partial(with_error_rate, rate=rate) if rate else against_all_rounds

    def figures(images: Path, keys: Changes) -> Figures:
        if slow:
            yield from with_slow_owners(with_enough_sites(images), keys, method, slow, has_class=own_class)
            return
        with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
            experiment = quorate.init(images, method=method, verbose=False)
            yield from measure(partial(_run, experiment | {"evaluate": LAST_ONLY}, **keys))

    rows = {}
    for images in [pooled(sets)] if pool else sets:
        found = defaultdict[str, list[float]](list)
        for seed in range(seeds):
            for column, value in figures(images, {"seed": seed, **yaml.safe_load(changes)}):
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


def with_slow_owners(images: Path, changes: Changes, method: str, turns: int, *, has_class: bool) -> Figures:
    """Each owner is slow in turn, and each time another share of all images stays outside the runs to test them."""
    owners, files = sites_in(images), sorted(images.glob("*/*/*"))
    for turn, slow in enumerate(owners[:turns]):
        owner_of = {file: file.parts[-3] for file in files}
        if has_class:
            common = Counter(file.parent.name for file in files if owner_of[file] == slow).most_common()
            owner_of |= {file: slow for file in files if file.parent.name == common[len(common) // 2][0]}
        outside = files[turn :: len(owners)]
        with TemporaryDirectory(prefix="quorate-bench-") as folder, chdir(folder):
            for file in set(files).difference(outside):
                _copy(file, Path("images", owner_of[file], file.parent.name, f"{file.parts[-3]}-{file.name}"))
            Path("trace.json").write_text(json.dumps({f"{slow}-0": SLOWER_BY}), encoding="utf-8")
            experiment = quorate.init("images", method=method, verbose=False) | SLOW_RUN
            for arm, rounds in {"": {}, ", synchronous": {"quorum": len(owners), "floor": len(owners)}}.items():
                result, hits = quorate.run(experiment, verbose=False, rounds=rounds, **changes), defaultdict(list)
                for file, answer in zip(outside, result.predict(outside), strict=True):
                    hits[owner_of[file]].append(reading(str(answer)) == reading(file.parent.name))
                report, entry = result.details, result.details.ledger[f"{slow}-0"]
                yield f"all owners{arm}", 100 * fmean(map(fmean, hits.values()))
                yield f"slow owner{arm}", 100 * fmean(hits[slow])
                yield f"seconds{arm}", report.virtual_seconds or 0.0
                yield f"versions{arm}", report.version
                if not arm:
                    yield "its answers", entry.accepted + entry.late


def pooled(sets: tuple[Path, ...]) -> Path:
    """One set with the images of all. Four owners get very unequal shares of each class: Dirichlet with 0.5."""
    to = Path(click.get_current_context().with_resource(TemporaryDirectory(prefix="quorate-bench-")), "pooled")
    random = np.random.default_rng(0)
    shares = defaultdict[str, Any](lambda: random.dirichlet([0.5] * SITES))
    for number, file in enumerate(sorted(file for images in sets for file in images.rglob("*") if file.is_file())):
        owner = random.choice(SITES, p=shares[file.parent.name])
        _copy(file, to / f"owner{owner}" / file.parent.name / f"{random.bytes(4).hex()}x{number}{file.suffix}")
    return to


def _copy(file: Path, to: Path) -> None:
    to.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(file, to)


def _run(experiment: Changes, **changes: Any) -> Report:
    return quorate.run(experiment, verbose=False, **changes).details


if __name__ == "__main__":
    main()
