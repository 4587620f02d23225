"""ZooPFL where each owner's inputs are shifted: its parts, its two estimators, and true gradients."""

from functools import partial
from pathlib import Path
from typing import Any

import torch
from torch.nn import functional

from benchmarks import icon_owners, planted_styles
from benchmarks.studies.zoopfl import VERSIONS, numbers
from benchmarks.study import Arm, Study
from quorate.learning.method import Examples
from quorate.learning.methods.zoopfl import Personal, ZooPFL


class WhiteBox(ZooPFL):
    """The same training with the model's true gradients."""

    def gradient(self, model: Personal, batch: Examples, code: torch.Tensor, draw: torch.Generator) -> torch.Tensor:
        """By autograd, through an unguarded copy of the model."""
        shared, code = model.shared, code.clone().requires_grad_()
        scores = shared.box.settled()(shared.decode(code, shared.detail(batch.x)))
        return torch.autograd.grad(functional.cross_entropy(model.own(scores), batch.y, reduction="sum"), code)[0]


RATES = {"lr": 3e-3, "map_lr": 1e-2}
PARTS: dict[str, dict[str, Any]] = {
    "zoopfl": {},
    "outputs only": {"epochs": 0},
    "inputs only": {"map_epochs": 0},
    "inputs only, no embedding": {"map_epochs": 0, "embedding": 0},
    "8 random directions": {"estimator": "random", "directions": 8},
}
METHODS: dict[str, dict[str, Any]] = {
    **{part: {"name": "zoopfl", "params": RATES | params} for part, params in PARTS.items()},
    "true gradients": {"name": "benchmarks.studies.zoopfl_planted:WhiteBox", "params": RATES},
    "zero_shot": {"name": "zero_shot"},
    "fedavg": {"name": "fedavg", "params": {"lr": 1e-2}},
}


def arm(method: str, seed: int, cache: Path) -> dict[str, float]:
    """The numbers of one run."""
    data = planted_styles.styled(seed, shift=2) | {"partition": {"name": "by_domain"}}
    return numbers(icon_owners.run(METHODS[method], data, seed, VERSIONS, cache, model=planted_styles.MODEL))


ARMS: dict[str, Arm] = {m: partial(arm, m) for m in METHODS}
PAIRS = (
    *(("zoopfl", m, "own tests") for m in METHODS if m != "zoopfl"),
    ("inputs only", "inputs only, no embedding", "own tests"),
)

STUDY = Study(
    claim="A shared encoder and a private embedding adapt each owner's inputs to a black box, without its gradients.",
    setting="12 owners with 150 noisy points of 10 classes in 64 dimensions. Each owner's points are shifted by its "
    "own vector, which is twice as long as the centre of a class. The black box knows the centres roughly. "
    f"{VERSIONS} synchronous versions, with `lr: 0.003` and `map_lr: 0.01`, chosen on another seed. *true gradients* "
    "replaces the estimate by autograd. *fedavg* trains a linear head with true gradients and `lr: 0.01`.",
    arms=ARMS,
    pairs=PAIRS,
    notes="The claim is confirmed, and the estimated gradients are as good as the true ones. So they are not why "
    "*fedavg* is better; it trains a whole head on the features, in all nine versions.",
)
