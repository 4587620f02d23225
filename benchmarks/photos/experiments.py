"""The runs of each table. Those on the sets start from the experiment that `quorate init` writes.

The published sets are random samples. Most defaults were chosen on the training and validation images of their
fixed split, but the tolerance that ends a run was chosen on all images.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import cache
from itertools import product
from pathlib import Path
from typing import Any

import quorate
from quorate.api.functions import read
from quorate.schemas.experiment import Experiment
from quorate.schemas.rounds import counts_for

Changes = dict[str, Any]

SEEDS, CONDITION_SEEDS = 5, 3
LAST_ONLY = {"every": 0, "alone": False, "personal": False}
THREE_UPDATES = {"min_updates": 3}
"""The key of `rounds` with which some figures of `logistic` were measured. Its default is 2."""

DELTA = 1e-5

SIGLIP2, SIGLIP2_SETS = "google/siglip2-base-patch16-224", ("blood-cells", "solar-cells", "trashnet")

BACKBONE = "google/siglip-base-patch16-224"


@dataclass(frozen=True)
class Cell:
    """One run, and its place in a table. draw: tells runs with the same seed apart."""

    row: str
    column: str
    experiment: Experiment
    draw: int = 0


def default(sets: Sequence[Path]) -> Iterator[Cell]:
    """Exactly what `quorate init` writes."""
    for seed, folder in product(range(CONDITION_SEEDS), sets):
        yield Cell("logistic", folder.name, read(written(folder), None, {"seed": seed}))


def recommended(sets: Sequence[Path]) -> Iterator[Cell]:
    """With the split 60/20/20, as the reference of the other tables."""
    for seed, folder in product(range(SEEDS), sets):
        yield Cell("logistic", folder.name, read(_proposed(folder), None, {"seed": seed}))


def visitors(sets: Sequence[Path]) -> Iterator[Cell]:
    """Each real owner in turn takes no part, and is scored on all its images."""
    for folder in filter(has_real_owners, sets):
        owners = sorted(path.name for path in folder.iterdir() if path.is_dir())
        rounds = dict.fromkeys(("in_flight", "quorum", "floor"), len(owners) - 1)
        for number, owner in enumerate(owners):
            changes = {"data": {"hold_out": [owner]}, "rounds": rounds, "evaluate": LAST_ONLY}
            yield Cell("logistic", folder.name, read(_proposed(folder), None, changes), number)


def siglip2(sets: Sequence[Path]) -> Iterator[Cell]:
    backbone = {"name": SIGLIP2, "params": {"precision": "auto", "reduced_decoding": False}}
    for seed, folder in product(range(CONDITION_SEEDS), (folder for folder in sets if folder.name in SIGLIP2_SETS)):
        changes = {"seed": seed, "model": {"backbone": backbone}, "evaluate": LAST_ONLY}
        yield Cell("logistic", folder.name, read(_proposed(folder), None, changes))


def has_real_owners(folder: Path) -> bool:
    return bool(written(folder)["data"]["partition"]["name"] == "by_domain")


ON_SETS: dict[str, Callable[[Sequence[Path]], Iterator[Cell]]] = {
    table.__name__: table for table in (default, recommended, visitors, siglip2)
}


@cache
def written(folder: Path) -> Changes:
    """What the command `quorate init` writes today."""
    return quorate.init(folder, verbose=False)


@cache
def _proposed(folder: Path) -> Changes:
    """With the split 60/20/20 and without int8, so that all methods and baselines share images and features.

    They also share the rounds: all 20, with a quorum of three quarters.
    """
    proposed = quorate.init(folder, verbose=False)
    proposed["use_all_labels"] = False
    owners = read(proposed, None, {}).rounds.in_flight
    proposed["rounds"] = {"versions": 20, "tolerance": None, "min_updates": 0, **counts_for(owners, spares_one=False)}
    if params := proposed["model"]["backbone"].get("params"):
        params["precision"] = "auto"
    return proposed
