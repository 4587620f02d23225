"""PerAda where owners' classes are skewed: its personal adapters, and what distillation adds."""

from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS, PUBLIC
from benchmarks.study import Arm, Study

VERSIONS, ALPHA = 6, 0.1
METHODS: dict[str, dict[str, Any]] = {
    "fedavg": {"name": "fedavg", "params": {"weight": "uniform"}},
    "local_only": {"name": "local_only"},
    "perada, no distillation": {"name": "perada", "params": {"distilled": 0}},
    "perada, no pull": {"name": "perada", "params": {"distilled": 0, "pull": 0}},
    "perada": {"name": "perada", "params": {"distilled": VERSIONS // 2}},
}


def arm(method: str, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies and megabytes."""
    images = icon_owners.divided("dirichlet", without=PUBLIC["params"]["only"], alpha=ALPHA)
    more = {"public": PUBLIC} if method == "perada" else {}
    return icon_owners.numbers(icon_owners.run(METHODS[method], images, seed, VERSIONS, cache, **more))


ARMS: dict[str, Arm] = {m: partial(arm, m) for m in METHODS}
PAIRS = tuple(("perada", m, number) for m in METHODS if m != "perada" for number in ("own tests", "held out"))


STUDY = Study(
    claim="Personal adapters are better than one model for all on the owners' own tests, and distillation on "
    "public images makes the shared adapter generalise better (CheXpert +4.85 %, CIFAR-10-C +5.23 % over the "
    "paper's baselines).",
    setting=f"The icons of the demo, whose {OWNERS} owners are others here, by Dirichlet over the classes. "
    f"{VERSIONS} synchronous versions of all owners, a linear head, `fp16`, equal numbers of uploads. The personal "
    "adapters of *perada* are tested on the owners' own tests, and its shared adapter on the held-out emoji. It "
    f"distils in the first {VERSIONS // 2} versions, on the icons of a team that is no owner's. *local_only* shares "
    "nothing, so held out it is zero-shot.",
    arms=ARMS,
    pairs=PAIRS,
    notes="Distillation cannot change a linear head whose clients weigh alike: its target, the mean of the owners' "
    "logits, is what the mean of their heads gives already. No student agreed better with it than the merged model. "
    "With the adapter `gate` it did not help either: 55.5 % held out, and 56.2 % without it (two other seeds, "
    "`auto_steps: false`).",
)
