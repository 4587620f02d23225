"""FedDF where owners have different adapters: what distillation from all owners adds to averaging each adapter."""

from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS, PUBLIC
from benchmarks.studies.fedmd import ADAPTERS, ALIKE, SKEWED
from benchmarks.study import Arm, Study

VERSIONS = 12
"""Half of them for each adapter."""
METHODS: dict[str, dict[str, Any]] = {"feddf": {}, "not distilled": {"distilled": 0}}
OWNERS_ARE = {"": ALIKE, ", few classes": SKEWED}


def arm(params: dict[str, Any], alpha: float, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    images = icon_owners.divided("dirichlet", without=PUBLIC["params"]["only"], alpha=alpha)
    method = {"name": "feddf", "params": {"adapters": ADAPTERS, **params}}
    return icon_owners.numbers(icon_owners.run(method, images, seed, VERSIONS, cache, public=PUBLIC))


ARMS: dict[str, Arm] = {m + so: partial(arm, p, a) for so, a in OWNERS_ARE.items() for m, p in METHODS.items()}
PAIRS = tuple(
    (f"feddf{so}", f"not distilled{so}", number) for so in OWNERS_ARE for number in ("own tests", "worst", "held out")
)

STUDY = Study(
    claim="Distillation from the ensemble of all owners merges their models better than averaging, needs fewer rounds, "
    "and connects owners whose models have different architectures.",
    setting=f"The owners, the public images and the adapters of the study of `fedmd`: {OWNERS} owners of icons by "
    f"Dirichlet({ALIKE:g}), half with a gate and half with a linear head; *few classes*: Dirichlet({SKEWED}). "
    f"{VERSIONS} synchronous versions, half of them for each adapter, so there are as many uploads as there. "
    "*not distilled* averages each adapter over its own owners and nothing else. *held out*: the emoji, with the "
    "merged gate.",
    arms=ARMS,
    pairs=PAIRS,
)
