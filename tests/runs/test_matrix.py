"""Any method with any codec, selector, aggregator and mode: it runs, or is refused in one sentence.

Plugins are found on disk. Here every pair of parts that may go together runs in some run; `make test-matrix`
(QUORATE_MATRIX=1) runs every cell that is allowed.
"""

import os
from collections import Counter
from collections.abc import Iterator
from functools import cache
from itertools import combinations, product
from pathlib import Path
from typing import Any

import pytest

from quorate.infra.plugins import names
from quorate.orchestrator.experiment import method_defaults
from quorate.orchestrator.experiment.best_settings import Size
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.experiment.plugin_list import FAMILIES
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from tests.support.embedded import run
from tests.support.small_runs import PARAMS, SLOW, SYNC, small
from tests.support.toys import paint, table

Cell = tuple[str, str, str, str, str]
"""Method, codec, selector, aggregator, mode."""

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
    root = paint(tmp_path_factory.mktemp("images"), per_class=6)
    return table(root, caption=lambda number: f"picture {number}").parent


@pytest.fixture(scope="module", autouse=True)
def owners_counted_once() -> Iterator[None]:
    """The loader would list the same images again for each of thousands of cells."""
    size, known = method_defaults._size, dict[str, Size]()

    def remembered(made: Experiment) -> Size:
        if (key := str(made.data)) not in known:
            known[key] = size(made)
        return known[key]

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(method_defaults, "_size", remembered)
        yield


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


@cache
def pairs(cell: Cell) -> set[tuple[tuple[int, str], tuple[int, str]]]:
    return set(combinations(enumerate(cell), 2))


def selection(allowed: list[Cell]) -> Iterator[Cell]:
    """Few cells in which every pair of any allowed one occurs: greedily the one with most new pairs."""
    missing = set().union(*map(pairs, allowed))
    left = list(allowed)
    while missing:
        best = max(left, key=lambda cell: len(pairs(cell) & missing))
        missing -= pairs(best)
        left.remove(best)
        yield best


@cache
def to_run(images: Path) -> list[Cell]:
    allowed = [cell for cell in cells() if not refusal(images, cell)]
    return allowed if WHOLE else list(selection(allowed))


def test_every_cell_is_allowed_or_refused_in_a_sentence_per_conflict_and_most_are_allowed(images: Path) -> None:
    found = {cell: refusal(images, cell) for cell in cells()}
    assert all("; " in line and len(line) < 300 for why in found.values() for line in why.splitlines())
    in_allowed = {part for cell, why in found.items() if not why for part in enumerate(cell)}
    assert in_allowed == {part for cell in found for part in enumerate(cell)}
    # The method of privacy per image allows only the plain sum of raw updates, as `privacy` does for every method.
    # The moments of `lora` and `cca` need the mean and a lossless codec too.
    for method in ("lora", "cca"):
        allowed = {(cell[1], cell[3]) for cell, why in found.items() if cell[0] == method and not why}
        assert allowed == {("raw", "mean"), ("sparse", "mean")}
    found = {cell: why for cell, why in found.items() if cell[0] not in ("clipped_logistic", "lora", "cca")}
    # A method that sends no updates refuses a codec or an aggregator, which would have no effect.
    silent = {cell for cell in found if cell[0] in ("zero_shot", "local_only")}
    assert {(cell[1], cell[3]) for cell in silent if not found[cell]} == {("raw", "mean")}
    refused = [why for cell, why in found.items() if why and cell not in silent]
    reasons = Counter(why.split()[0] + " " + " ".join(w for w in why.split() if w.isalpha())[:60] for why in refused)
    assert len(refused) / len(found) <= 0.4, reasons.most_common()


@pytest.mark.parametrize("third", range(3))
def test_every_pair_that_is_allowed_runs(images: Path, tmp_path: Path, third: int) -> None:
    chosen = to_run(images)[third::3]
    for n, cell in enumerate(chosen):
        report = run(experiment(images, cell), tmp_path / str(n)).report
        assert (report.status, report.version) == ("finished", 0 if cell[0] == "zero_shot" else 2), cell
    print(f"{len(chosen)} of {len(to_run(images))} chosen cells ran, of {len(cells())}")


@pytest.mark.parametrize(
    "cell",
    [("adapter lora", "int8", "adafl", "mean", "k of n"), ("adapter tower", "cvlc", "uniform", "median", "buffered")],
    ids=str,
)
def test_two_cells_inside_the_image_tower_run(images: Path, tmp_path: Path, cell: Cell) -> None:
    report = run(experiment(images, cell), tmp_path).report
    assert (report.status, report.version) == ("finished", 2)
