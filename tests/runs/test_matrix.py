"""Any method with any codec, selector, aggregator and mode: it runs, or is refused in one sentence.

Plugins are found on disk. Here each method is planned with each other part, and runs in each mode. Every pair of the
other parts that may go together runs too. `make test-matrix` (QUORATE_MATRIX=1) plans and runs every cell.
"""

import os
from collections import Counter
from collections.abc import Iterator
from functools import cache
from itertools import combinations, product
from pathlib import Path
from typing import Any

import pytest

from quorate import ConfigError
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from tests.support.embedded import run
from tests.support.product import Experiment, names, plan
from tests.support.small_runs import PARAMS, SLOW, SYNC, small
from tests.support.toys import paint, table

Cell = tuple[str, str, str, str, str]
"""Method, codec, selector, aggregator, mode."""

PLAIN: Cell = ("fedavg", "raw", "uniform", "mean", "synchronous")
WHOLE = bool(os.environ.get("QUORATE_MATRIX"))
INSIDE = ("adapter lora", "adapter tower")
"""Adapters of fedavg that stand for methods here: clients train on images, inside the image tower."""

TWO = {**SYNC, "versions": 2, "floor": 4}
LATE = {"max_staleness": 3, "staleness": "constant"}
MODES: dict[str, dict[str, Any]] = {
    "synchronous": {"rounds": TWO},
    "k of n": {"rounds": {**TWO, **LATE, "in_flight": 5, "floor": 1, "quorum": 4, "grace_s": 0.1}, "simulate": SLOW},
    "buffered": {"rounds": {**TWO, **LATE, "floor": 4, "refill": "at_arrival"}, "simulate": SLOW},
}


@pytest.fixture(scope="module")
def images(tmp_path_factory: pytest.TempPathFactory) -> Path:
    root = paint(tmp_path_factory.mktemp("images"), per_class=4)
    return table(root, caption=lambda number: f"picture {number}").parent


def cells() -> list[Cell]:
    methods, *families = [names(FAMILIES[family]) for family in ("method", "codec", "selector", "aggregator")]
    return list(product((*methods, *INSIDE) if WHOLE else methods, *families, MODES))


def experiment(images: Path, cell: Cell) -> Experiment:
    method, codec, selector, aggregator, mode = cell
    chosen = {"method": method, "codec": codec, "selector": selector, "aggregator": aggregator}
    parts: dict[str, Any] = {family: {"name": name, "params": PARAMS.get(name, {})} for family, name in chosen.items()}
    if selector == "oort":  # its window has no effect in two versions
        parts["selector"] = {"name": selector}
    if method in INSIDE:
        parts["method"] = {"name": "fedavg", "params": {"adapter": method.removeprefix("adapter ")}}
    rounds = dict(MODES[mode]["rounds"])
    if mode == "k of n" and aggregator in ("krum", "geometric_median"):
        rounds["floor"] = 3
    if method == "zero_shot":
        rounds["versions"] = 0
    alone = {"in_flight": 1, "quorum": 1, "floor": 1} if method == "centralised" else {}
    public = {"name": "folder", "params": {"root": str(images)}} if method in ("perada", "feddf", "fedmd") else None
    if method == "cca":
        columns = {"file": str(images / "images.csv"), "columns": {"caption": "caption"}}
        partition = {"name": "by_domain", "params": {"clients_per_domain": 2}}
        data = {"name": "csv", "params": columns, "hold_out": ["striped"], "partition": partition}
        parts |= {"objective": "captions", "data": data}
    quiet = {"every": 0, "final": False}
    backbone = "tiny" if method == "promptfl" else "tests.support.toys:ToyBackbone"  # which has no text tower
    return small(images, **{**MODES[mode], **parts, "rounds": {**rounds, **alone}, "public": public, "evaluate": quiet,
                             "model": {"backbone": {"name": backbone}}})  # fmt: skip


@cache
def refusal(images: Path, cell: Cell) -> str:
    """Why a cell is refused, or nothing."""
    try:
        plan(experiment(images, cell))
    except ConfigError as e:
        return str(e)
    return ""


def parts_of(cell: Cell) -> set[Cell]:
    """Its method with each of its other parts, and these parts together with a plain method."""
    if WHOLE:
        return {cell}
    return {(PLAIN[0], *cell[1:]), *((cell[0], *PLAIN[1:i], cell[i], *PLAIN[i + 1 :]) for i in range(1, len(cell)))}


@cache
def allowed(images: Path) -> list[Cell]:
    """The cells none of whose parts is refused."""
    return [cell for cell in cells() if not any(refusal(images, part) for part in parts_of(cell))]


@cache
def pairs(cell: Cell) -> set[tuple[tuple[int, str], tuple[int, str]]]:
    return set(combinations(enumerate(cell), 2))


def selection(images: Path) -> Iterator[Cell]:
    """Few cells with all needed pairs: greedily the one with most of them, and then with most other new pairs."""
    left = list(allowed(images))
    new = set().union(*map(pairs, left))
    needed = {(one, other) for one, other in new if one[0] > 0 or other[1] in MODES}
    while needed:
        best = max(left, key=lambda cell: (len(pairs(cell) & needed), len(pairs(cell) & new)))
        left.remove(best)
        assert pairs(best) & needed, f"no allowed cell has {needed}"
        if not refusal(images, best):
            needed, new = needed - pairs(best), new - pairs(best)
            yield best


@cache
def to_run(images: Path) -> list[Cell]:
    return allowed(images) if WHOLE else list(selection(images))


def test_every_cell_is_allowed_or_refused_in_a_sentence_per_conflict_and_most_are_allowed(images: Path) -> None:
    refusals = {refusal(images, part) for cell in cells() for part in parts_of(cell)}
    assert all("; " in line and len(line) < 300 for why in refusals for line in why.splitlines())
    found = allowed(images)
    assert {part for cell in found for part in enumerate(cell)} == {part for of in cells() for part in enumerate(of)}
    # The moments of `lora` and `cca` need the mean and a lossless codec. So does the method of privacy per image.
    for method in ("lora", "cca"):
        assert {(cell[1], cell[3]) for cell in found if cell[0] == method} == {("raw", "mean"), ("sparse", "mean")}
    # A method that sends no updates refuses a codec or an aggregator, which would have no effect.
    assert {(cell[1], cell[3]) for cell in found if cell[0] in ("zero_shot", "local_only")} == {("raw", "mean")}
    others = {cell for cell in cells() if cell[0] not in ("clipped_logistic", "lora", "cca")}
    refused = [cell for cell in others - set(found) if cell[0] not in ("zero_shot", "local_only")]
    assert len(refused) / len(others) <= 0.4, Counter(cell[0] for cell in refused).most_common()


@pytest.mark.parametrize("third", range(3))
def test_the_chosen_cells_run(images: Path, tmp_path: Path, third: int) -> None:
    chosen = to_run(images)[third::3]
    for n, cell in enumerate(chosen):
        report = run(experiment(images, cell), tmp_path / str(n)).report
        assert (report.status, report.version) == ("finished", 0 if cell[0] == "zero_shot" else 2), cell


@pytest.mark.parametrize(
    "cell",
    [("adapter lora", "int8", "adafl", "mean", "k of n"), ("adapter tower", "cvlc", "uniform", "median", "buffered")],
    ids=str,
)
def test_two_cells_inside_the_image_tower_run(images: Path, tmp_path: Path, cell: Cell) -> None:
    report = run(experiment(images, cell), tmp_path).report
    assert (report.status, report.version) == ("finished", 2)
