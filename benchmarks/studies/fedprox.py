"""FedProx where owners have few classes and train for many epochs, over the strengths that its paper tries."""

from functools import partial
from pathlib import Path

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.study import Arm, Study

VERSIONS, EPOCHS, ALPHA = 10, 20, 0.1


def arm(mu: float, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    method = {"name": "fedprox", "params": {"mu": mu, "epochs": EPOCHS}}
    images = icon_owners.divided("dirichlet", alpha=ALPHA)
    return icon_owners.numbers(icon_owners.run(method, images, seed, VERSIONS, cache))


ARMS: dict[str, Arm] = {f"mu {mu}" if mu else "fedavg": partial(arm, mu) for mu in (0, 0.001, 0.01, 0.1, 1)}

STUDY = Study(
    claim="A proximal term makes training more stable and more accurate than FedAvg where owners' data differ.",
    setting=f"The icons of the demo, whose {OWNERS} owners are others here, by Dirichlet({ALPHA}) over the classes; "
    f"the emoji are held out. {VERSIONS} synchronous versions of {EPOCHS} epochs, a linear head. *fedavg* is `mu: 0`.",
    arms=ARMS,
    pairs=tuple((name, "fedavg", number) for name in ARMS if name != "fedavg" for number in ("own tests", "held out")),
)
