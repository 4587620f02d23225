"""FedLALR where owners differ: against FedAvg with as many versions or bytes, and with less and less of it shared."""

from functools import partial
from pathlib import Path

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.study import Arm, Study

VERSIONS, ALPHA = 5, 0.1
LR = 0.001
"""FedLALR's learning rate, chosen on another seed. FedAvg has its default one."""
METHODS = {
    "fedavg": "",
    "fedavg, equal bytes": "",
    "fedlalr": "both",
    "default steps": "both",
    "rates alone": "rates",
    "nothing shared": "nothing",
}
"""What the server averages besides the adapter; empty for FedAvg."""


def arm(method: str, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    shared, versions = METHODS[method], 3 * VERSIONS if method == "fedavg, equal bytes" else VERSIONS
    params = {"lr": LR, "shared": shared} if shared else {"weight": "uniform"}
    if method == "default steps":
        del params["lr"]
    asked = {"name": "fedlalr" if shared else "fedavg", "params": {"epochs": 2, **params}}
    images = icon_owners.divided("dirichlet", alpha=ALPHA)
    return icon_owners.numbers(icon_owners.run(asked, images, seed, versions, cache))


ARMS: dict[str, Arm] = {m: partial(arm, m) for m in METHODS}
PAIRS = tuple(("fedlalr", m, number) for m in METHODS if m != "fedlalr" for number in ("own tests", "held out"))
PAIRS += (("default steps", "fedavg", "own tests"),)


STUDY = Study(
    claim="Learning rates that each client adapts by itself, kept together by averaging the moments of AMSGrad, "
    "are better than one rate for all where owners differ (images and text; the paper's numbers could not be read).",
    setting=f"The icons of the demo, whose {OWNERS} owners are others here, by Dirichlet({ALPHA}) over the classes; "
    f"the emoji are held out. {VERSIONS} synchronous versions, two epochs, a linear head, equal weights. *fedavg* "
    "trains with SGD. *equal bytes* has three times as many versions, because `fedlalr` sends three times as much "
    "in each. *rates alone* does not share the momentum, and *nothing shared* neither: each client begins AMSGrad "
    "anew. *default steps* is `fedlalr` with `auto_steps` in place of the chosen learning rate.",
    arms=ARMS,
    pairs=PAIRS,
)
