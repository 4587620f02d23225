"""FedMD and FedDF on the same planted data, with owners of all classes and with owners of few."""

from functools import partial
from pathlib import Path
from typing import Any

from benchmarks.planted_styles import divided, measure, styled
from benchmarks.study import Arm, Study

ROUNDS = 5
RECIPE = {"lr": 1e-2, "epochs": 2}
ADAPTERS = {
    "all": {"adapter": "linear", **RECIPE},
    "residual": {"adapter": "residual", **RECIPE, "clients": [f"client-{n}" for n in range(6)]},
}
FEDMD = {"adapters": ADAPTERS, "images": 256, "digest_epochs": 5, "digest_lr": 1e-2}
METHODS: dict[str, dict[str, Any]] = {
    "fedmd": {"name": "fedmd", "params": FEDMD},
    "nothing digested": {"name": "fedmd", "params": {**FEDMD, "digest_epochs": 0}},
    "feddf": {"name": "feddf", "params": {"adapters": ADAPTERS, "teach_lr": 1e-2, "steps": 50}},
    "not distilled": {"name": "feddf", "params": {"adapters": ADAPTERS, "distilled": 0}},
    "fedavg": {"name": "fedavg", "params": RECIPE},
}
OWNERS_HAVE = {"": 100.0, ", few classes": 0.3}


def arm(method: str, alpha: float, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    points, asked = partial(styled, seed, owners=1, per_class=80, noise=3), METHODS[method]
    versions = ROUNDS * (len(ADAPTERS) if asked["name"] == "feddf" else 1)
    data = divided(points(), "dirichlet", alpha=alpha)
    return measure(asked, data, seed, versions, cache, public=points(sample=1), codec={"name": "raw"})


ARMS: dict[str, Arm] = {m + so: partial(arm, m, alpha) for so, alpha in OWNERS_HAVE.items() for m in METHODS}
COMPARED = (("fedmd", "nothing digested"), ("fedmd", "fedavg"), ("feddf", "not distilled"), ("feddf", "fedavg"))
PAIRS = tuple((a + so, b + so, "own tests") for so in OWNERS_HAVE for a, b in (*COMPARED, ("feddf", "fedmd")))

STUDY = Study(
    claim="With `fedmd` and `feddf`, owners of different models learn from each other, and `feddf` suffers less where "
    "owners have few classes.",
    setting="800 noisy points of 10 classes in 64 dimensions among 12 owners by Dirichlet(100); *few classes*: "
    f"Dirichlet(0.3). 800 other points are public. {ROUNDS} synchronous rounds of all owners, with learning rates of "
    "0.01. Half of the owners train a linear head and half a residual adapter; in *fedavg* all train a linear head.",
    arms=ARMS,
    pairs=PAIRS,
    notes="Neither claim is confirmed. Owners are tested on their own classes. With few classes that favours the "
    "personal models of `fedmd`, and learning from the mean scores of all owners works against it. *fedavg* averages "
    "twelve heads where `feddf` averages six, and is no choice for owners with different adapters.",
)
