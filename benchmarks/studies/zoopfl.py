"""ZooPFL on real pictures: what changing the inputs adds to mapping the outputs, and for how many queries."""

from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.study import Arm, Study
from quorate.schemas.report import Report

VERSIONS, ALPHA = 9, 0.3
METHODS: dict[str, dict[str, Any]] = {
    "zoopfl": {"name": "zoopfl"},
    "outputs only": {"name": "zoopfl", "params": {"epochs": 0}},
    "inputs only": {"name": "zoopfl", "params": {"map_epochs": 0}},
    "detail dropped": {"name": "zoopfl", "params": {"keep_detail": False}},
    "zero_shot": {"name": "zero_shot"},
    "fedavg": {"name": "fedavg"},
    "local_only": {"name": "local_only"},
}


def numbers(report: Report) -> dict[str, float]:
    """Accuracies, megabytes and queries."""
    return icon_owners.numbers(report) | ({"1000 queries": report.queries / 1000} if report.queries else {})


def arm(method: str, seed: int, cache: Path) -> dict[str, float]:
    """The numbers of one run."""
    data = icon_owners.divided("dirichlet", alpha=ALPHA)
    return numbers(icon_owners.run(METHODS[method], data, seed, VERSIONS, cache))


ARMS: dict[str, Arm] = {m: partial(arm, m) for m in METHODS}
PAIRS = tuple(("zoopfl", m, "own tests") for m in METHODS if m != "zoopfl")

STUDY = Study(
    claim="Owners who can only query a foundation model get better personal models by changing its inputs with "
    "zeroth-order steps and mapping its outputs. The paper's tables were not at hand.",
    setting=f"The icons of the demo among {OWNERS} owners by Dirichlet({ALPHA}); the emoji are held out. {VERSIONS} "
    "synchronous versions, of which three train the auto-encoder. The black box is CLIP's last step, on cached "
    "features. *outputs only*: `epochs: 0`. *inputs only*: `map_epochs: 0`. *detail dropped*: `keep_detail: false`. "
    "*fedavg* and *local_only* train a linear head with true gradients. "
    "The learning rates were chosen on another seed.",
    arms=ARMS,
    pairs=PAIRS,
    notes="These owners differ in their classes and not in their inputs; `zoopfl_planted` has owners whose inputs "
    "differ. `auto_steps` keeps the output map cautious. Without it, the map gains more here, but does harm where "
    "owners lack many of their test classes: ten versions of the demo with `auto_steps: false` took zero-shot's "
    "57.1 % to 26.5 % (seed 0).",
)
