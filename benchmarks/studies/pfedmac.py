"""pFedMac where owners have few classes: beside FedAvg, local training and pFedMe, and without its parts."""

from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.study import Arm, Study

VERSIONS, ALPHA = 5, 0.1
EPOCHS = {"epochs": 2}
"""About as many images per update as pFedMac's ten batches."""
STEP: dict[str, Any] = {"penalty_unit": "step"}
METHODS: dict[str, dict[str, Any]] = {
    "fedavg": {"name": "fedavg", "params": {"weight": "uniform", **EPOCHS}},
    "local_only": {"name": "local_only", "params": EPOCHS},
    "pfedmac": {"name": "pfedmac", "params": STEP},
    "unit weights": {"name": "pfedmac", "params": {"penalty_unit": "weights"}},
    "pfedme": {"name": "pfedmac", "params": STEP | {"shrink": 1.0}},
    "a quarter sent": {"name": "pfedmac", "params": STEP | {"sent": 0.25}},
}


def arm(method: str, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    codec = {"name": "fp16" if method in ("fedavg", "local_only") else "sparse"}
    images = icon_owners.divided("dirichlet", alpha=ALPHA)
    return icon_owners.numbers(icon_owners.run(METHODS[method], images, seed, VERSIONS, cache, codec=codec))


ARMS: dict[str, Arm] = {m: partial(arm, m) for m in METHODS}
PAIRS = tuple(("pfedmac", m, "own tests") for m in METHODS if m != "pfedmac")


STUDY = Study(
    claim="Personal models that are rewarded for correlation with the shared one are better than those that are "
    "kept near it, above all if they are sparse (98.95 % on MNIST, 90.90 % on CIFAR-100, personal models).",
    setting=f"The icons of the demo, whose {OWNERS} owners are others here, by Dirichlet({ALPHA}) over the classes; "
    f"the emoji are held out. {VERSIONS} synchronous versions, a linear head. *pfedme* is the same method with "
    "`shrink` equal to `lam`. Clients of all arms see about as many images per version, but pfedmac takes five "
    "steps on each batch. Personal models are tested on the owners' own tests, and the shared one on the emoji.",
    arms=ARMS,
    pairs=PAIRS,
    notes="All arms of `pfedmac` but *unit weights* have `penalty_unit: step`. Each task starts the personal model "
    "anew, so in five versions it learns less than that of `local_only`.",
)
