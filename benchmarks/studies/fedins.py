"""FedIns where each owner's images are a mixture of styles, and where they are not."""

from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.study import Arm, Study

VERSIONS = 6
METHODS: dict[str, dict[str, Any]] = {
    "fedins": {"name": "fedins"},
    "one slot": {"name": "fedins", "params": {"slots": 1, "chosen": 1}},
    "keys not trained": {"name": "fedins", "params": {"match": 0}},
    "fedavg": {"name": "fedavg", "params": {"weight": "uniform"}},
}
MIXED = icon_owners.divided("iid")
APART: dict[str, Any] = {"name": "icons", "hold_out": ["emoji"]}
"""Each team with its own style, as in the demo."""
OWNERS_HAVE = {"": (MIXED, tuple(METHODS)), ", one style each": (APART, ("fedins", "one slot"))}


def arm(method: str, data: dict[str, Any], seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    return icon_owners.numbers(icon_owners.run(METHODS[method], data, seed, VERSIONS, cache))


ARMS: dict[str, Arm] = {m + so: partial(arm, m, data) for so, (data, arms) in OWNERS_HAVE.items() for m in arms}
PAIRS = (
    *(("fedins", m, number) for m in METHODS if m != "fedins" for number in ("own tests", "held out")),
    *(("fedins, one style each", "one slot, one style each", number) for number in ("own tests", "held out")),
)

STUDY = Study(
    claim="Where one owner's images are of several kinds, scales and shifts that each image chooses from a pool are "
    "better than the same ones for all (+6.64 points on Tiny-ImageNet over the best other method).",
    setting=f"The icons of the demo, drawn by {OWNERS} teams in their styles, shuffled among {OWNERS} owners, so that "
    f"each owner has every style; the emoji are held out. {VERSIONS} synchronous versions, equal weights. *one slot* "
    "is the same model with one scale, shift and head for all images. *keys not trained*: `match: 0`. In the arms with "
    "*one style each* every team owns its icons, so there is no mixture. *fedavg* trains a linear head.",
    arms=ARMS,
    pairs=PAIRS,
)
