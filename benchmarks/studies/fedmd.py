"""FedMD where owners have different adapters: beside learning alone, and beside a linear head for all."""

from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS, PUBLIC
from benchmarks.study import Arm, Study

VERSIONS, ALIKE, SKEWED = 6, 10.0, 0.1
ADAPTERS = {
    "gates": {"adapter": "gate", "lr": 3e-4},
    "heads": {"adapter": "linear", "clients": [f"client-{n}" for n in range(OWNERS // 2)]},
}
"""The learning rate was chosen on another seed."""
METHODS: dict[str, dict[str, Any]] = {
    "fedmd": {"name": "fedmd", "params": {"adapters": ADAPTERS, "digest_epochs": 5}},
    "nothing digested": {"name": "fedmd", "params": {"adapters": ADAPTERS, "digest_epochs": 0}},
    "zero_shot": {"name": "zero_shot"},
    "local_only": {"name": "local_only"},
    "fedavg": {"name": "fedavg", "params": {"weight": "uniform"}},
}


def arm(method: str, alpha: float, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    asked, images = METHODS[method], icon_owners.divided("dirichlet", without=PUBLIC["params"]["only"], alpha=alpha)
    more: dict[str, Any] = {"public": PUBLIC, "codec": {"name": "raw"}} if asked["name"] == "fedmd" else {}
    return icon_owners.numbers(icon_owners.run(asked, images, seed, VERSIONS, cache, **more))


OWNERS_ARE = {"": (ALIKE, tuple(METHODS)), ", few classes": (SKEWED, ("fedmd", "nothing digested"))}
ARMS: dict[str, Arm] = {m + so: partial(arm, m, alpha) for so, (alpha, arms) in OWNERS_ARE.items() for m in arms}
PAIRS = (
    *(("fedmd", m, "own tests") for m in METHODS if m != "fedmd"),
    ("fedmd, few classes", "nothing digested, few classes", "own tests"),
)

STUDY = Study(
    claim="Owners with different models learn from each other by exchanging class scores for public images (about 20 "
    "points above learning alone on subsets of CIFAR-100 and handwritten letters).",
    setting=f"The icons of the demo, whose {OWNERS} owners are others here, by Dirichlet({ALIKE:g}) over the classes: "
    "each has some two training images of most of the 77 classes. The public images are the icons of a team that is no "
    f"owner's. {VERSIONS} synchronous versions of all owners. Half of the owners train a gate and half a linear head. "
    "*nothing digested* is the same without the exchange. *local_only* and *fedavg* have a linear head everywhere. "
    f"*few classes*: Dirichlet({SKEWED}). *held out* are the emoji, for which the shared model of FedMD is zero-shot.",
    arms=ARMS,
    pairs=PAIRS,
    notes="Owners of few classes are tested on these classes alone, and the mean scores favour none of them.",
)
