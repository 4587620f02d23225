"""pFedMac where classes have a few directions that all owners share, and a few of each owner's own."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from pydantic import PositiveInt

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.point_data import DIM, SIDE, Points
from benchmarks.study import Arm, Study

VERSIONS = 5
POINTS = {"owners": OWNERS, "classes": 8, "per_class": 10, "noise": 1.5, "shared": 8, "own": 4}
STEP: dict[str, Any] = {"penalty_unit": "step"}
METHODS: dict[str, dict[str, Any]] = {
    "fedavg": {"name": "fedavg", "params": {"epochs": 2, "weight": "uniform"}},
    "local_only": {"name": "local_only", "params": {"epochs": 2}},
    "pfedmac": {"name": "pfedmac", "params": STEP},
    "unit weights": {"name": "pfedmac", "params": {"penalty_unit": "weights"}},
    "pfedme": {"name": "pfedmac", "params": STEP | {"shrink": 1.0}},
    "no correlation": {"name": "pfedmac", "params": STEP | {"lam": 1e-9, "eta": 5e8}},
}


class Directions(Points):
    """Points of all classes at each owner, whose centres are 0 except in some dimensions."""

    class Params(Points.Params):
        """shared: dimensions in which a class has the same centre everywhere. own: others, drawn for each owner."""

        shared: PositiveInt = 8
        own: PositiveInt = 8

    params: Params

    def _shares(self) -> list[tuple[int, int]]:
        return [(owner, label) for owner in range(self.params.owners) for label in range(self.params.classes)]

    def _pictures(self) -> Iterator[tuple[Path, NDArray[np.uint8]]]:
        p, draw = self.params, np.random.default_rng([self.params.seed, 1])
        centres = np.zeros((p.owners, p.classes, DIM))
        centres[:, :, : p.shared] = draw.normal(size=(p.classes, p.shared))
        for owner in centres:
            owner[:, p.shared + draw.permutation(DIM - p.shared)[: p.own]] = draw.normal(size=(p.classes, p.own))
        unit = 127.5 / (4 * np.sqrt(1 + p.noise**2))
        for name in self._names():
            point = centres[int(name.parts[0][-2:]), int(name.parts[1][-2:])] + p.noise * draw.normal(size=DIM)
            yield name, np.clip(np.rint(127.5 + unit * point), 0, 255).astype(np.uint8).reshape(SIDE, SIDE)


def arm(method: str, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    images = {
        "name": "benchmarks.studies.pfedmac_planted:Directions",
        "params": POINTS | {"seed": seed},
        "partition": {"name": "by_domain"},
    }
    model = {"backbone": {"name": "benchmarks.point_data:Pixels"}}
    return icon_owners.numbers(icon_owners.run(METHODS[method], images, seed, VERSIONS, cache, model=model))


ARMS: dict[str, Arm] = {m: partial(arm, m) for m in METHODS}
PAIRS = tuple(("pfedmac", m, "own tests") for m in METHODS if m != "pfedmac")

STUDY = Study(
    claim="Personal models that are rewarded for correlation with the shared one are better than those that are kept "
    "near it, if the models are sparse.",
    setting=f"{OWNERS} owners with {POINTS['per_class']} noisy points of each of {POINTS['classes']} classes, in "
    f"{DIM} dimensions. The classes differ in {POINTS['shared']} dimensions that all owners share, and in "
    f"{POINTS['own']} others of each owner's own. {VERSIONS} synchronous versions, a linear head that starts from 0. "
    "*pfedme* is the same method with `shrink` equal to `lam`. *no correlation* leaves the correlation term out.",
    arms=ARMS,
    pairs=PAIRS,
    notes="All arms of `pfedmac` but *unit weights* have `penalty_unit: step`. This backbone's logit scale is only "
    "10, so the penalties work in both units.",
)
