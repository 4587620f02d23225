"""TriplePlay where rare classes vary as common ones do, so that a generator can learn it from these."""

import re
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

import numpy as np
import torch
from pydantic import NonNegativeFloat, NonNegativeInt, PositiveFloat

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.point_data import DIM, Pixels, Points
from benchmarks.studies import tripleplay
from benchmarks.studies.tripleplay import EPOCHS, changed
from benchmarks.study import Arm, Study
from quorate.schemas.base import Frozen, canonical, digest

VERSIONS, ERROR, GENERATOR_STEPS = 5, 2.0, 100
POINTS = {"owners": OWNERS, "classes": 10, "per_class": 40, "noise": 2.0, "imbalance": 20.0}
METHODS = {
    "fedavg": tripleplay.METHODS["fedavg"],
    "tripleplay": changed(generator_steps=GENERATOR_STEPS),
    "no generated features": changed(rare=0),
}


class Tailed(Points):
    """Points of all classes at each owner. The class of rank k of K has per_class * imbalance^(-k / (K - 1))."""

    class Params(Points.Params):
        """imbalance: the most common class to the rarest."""

        imbalance: PositiveFloat = 20.0

    params: Params

    def _names(self) -> Iterator[Path]:
        p = self.params
        many = np.rint(p.per_class * p.imbalance ** (-np.arange(p.classes) / (p.classes - 1))).astype(int)
        for owner in range(p.owners):
            for label in range(p.classes):
                yield from (Path(f"owner-{owner:02}", f"class-{label:02}", f"{n:03}.png") for n in range(many[label]))


class Named(Pixels):
    """Pixels with a feature for the name of each class: its centre in the points of this seed, and an error."""

    class Params(Frozen):
        """error: its standard deviation in each dimension, where that of the centres is 1."""

        seed: NonNegativeInt = 0
        error: NonNegativeFloat = 2.0

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.named = params
        self.fingerprint = digest(canonical(params))

    def encode_texts(self, texts: Sequence[str]) -> torch.Tensor:
        labels = [int(re.findall(r"class-(\d+)", text)[0]) for text in texts]
        centres, errors = (
            np.random.default_rng([self.named.seed, stream]).normal(size=(max(labels) + 1, DIM)) for stream in (1, 4)
        )
        return torch.from_numpy((centres + self.named.error * errors)[labels]).float()


def arm(method: str, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies, that on the owners' rare classes too, and megabytes."""
    images = {
        "name": "benchmarks.studies.tripleplay_planted:Tailed",
        "params": POINTS | {"seed": seed},
        "partition": {"name": "by_domain"},
    }
    backbone = {"name": "benchmarks.studies.tripleplay_planted:Named", "params": {"seed": seed, "error": ERROR}}
    report = icon_owners.run(METHODS[method], images, seed, VERSIONS, cache, model={"backbone": backbone})
    assert report.accuracy.tail is not None
    return {"rare classes": 100 * report.accuracy.tail, **icon_owners.numbers(report)}


ARMS: dict[str, Arm] = {m: partial(arm, m) for m in METHODS}
PAIRS = tuple(
    ("tripleplay", m, number) for m in METHODS if m != "tripleplay" for number in ("own tests", "rare classes")
)

STUDY = Study(
    claim="Generated samples of rare classes raise the accuracy where owners have a long tail.",
    setting=f"{OWNERS} owners with noisy points of {POINTS['classes']:g} classes in {DIM} dimensions, from "
    f"{POINTS['per_class']:g} of the most common class to 2 of the rarest. All classes vary alike around their "
    "centres, so a generator can learn from common classes how rare ones vary. The features of the class names "
    f"are the centres with errors of {ERROR:g} standard deviations. {VERSIONS} synchronous versions, {EPOCHS} epochs "
    f"per update. *fedavg* trains the whole gate. The generator is trained for {GENERATOR_STEPS} steps. *rare "
    "classes*: accuracy on the test images of all owners' rare classes.",
    arms=ARMS,
    pairs=PAIRS,
)
