"""FedLALR where each owner has its own best learning rate: pictures of different contrast, and classes of its own."""

from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

import numpy as np
from numpy.typing import NDArray
from pydantic import NonNegativeInt

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.point_data import Points
from benchmarks.study import Arm, Study

VERSIONS = 5
POINTS = {"owners": OWNERS, "classes": 2 * OWNERS, "per_class": 40, "noise": 1.5}
METHODS: dict[str, dict[str, Any]] = {
    "fedavg": {"name": "fedavg", "params": {"epochs": 2, "weight": "uniform", "optimiser": "sgd", "lr": 0.01}},
    "fedlalr": {"name": "fedlalr", "params": {"epochs": 2, "lr": 0.01}},
    "nothing shared": {"name": "fedlalr", "params": {"epochs": 2, "lr": 0.01, "shared": "nothing"}},
}
HALVINGS = {"": 3, ", one contrast": 0}


class Faint(Points):
    """Points whose contrast is halved from owner to owner, `halvings` times, then 1 again. The last row is white.

    The row keeps the length of all features alike, so a linear head sees an owner's contrast c as features of length c.
    Its gradients have the length c, too, so it needs 1 / c^2 times the learning rate.
    """

    class Params(Points.Params):
        """halvings: of the contrast; 0 gives all owners the same."""

        halvings: NonNegativeInt = 3

    params: Params

    def _pictures(self) -> Iterator[tuple[Path, NDArray[np.uint8]]]:
        for name, pixels in super()._pictures():
            contrast = 0.5 ** (int(name.parts[0][-2:]) % (1 + self.params.halvings))
            faint = np.rint(127.5 + contrast * (pixels - 127.5)).astype(np.uint8)
            faint[-1] = 255
            yield name, faint


def arm(method: str, halvings: int, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    params = POINTS | {"halvings": halvings, "seed": seed}
    images = {
        "name": "benchmarks.studies.fedlalr_planted:Faint",
        "params": params,
        "partition": {"name": "by_domain"},
    }
    model = {"backbone": {"name": "benchmarks.point_data:Pixels"}}
    return icon_owners.numbers(icon_owners.run(METHODS[method], images, seed, VERSIONS, cache, model=model))


ARMS: dict[str, Arm] = {m + data: partial(arm, m, halvings) for data, halvings in HALVINGS.items() for m in METHODS}
PAIRS = tuple(("fedlalr" + data, m + data, "own tests") for data in HALVINGS for m in METHODS if m != "fedlalr")

STUDY = Study(
    claim="Learning rates that each client adapts by itself are better than one rate for all where owners differ.",
    setting=f"{OWNERS} owners of two classes each, which nobody else has, with {POINTS['per_class']} noisy points of "
    "each. The contrast of the owners' pictures is 1, 1/2, 1/4 or 1/8, so their best learning rates differ up to 64 "
    f"times. *one contrast*: it is 1 for all. {VERSIONS} synchronous versions, two epochs, a linear head that starts "
    "from 0, equal weights. *fedavg* trains with SGD. *nothing shared* is FedAvg with AMSGrad, which each client "
    "begins anew. The learning rates were the best ones on another seed: for *fedavg* of seven from 0.002 to 0.2, for "
    "*fedlalr* of 0.001, 0.01 and 0.1.",
    arms=ARMS,
    pairs=PAIRS,
    notes="The gain comes from AMSGrad on each client. Sharing its moments takes three times the bytes, and what it "
    "adds is not told apart from 0.",
)
