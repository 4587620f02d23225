"""User-centric aggregation where owners call the same things by other names, and where they have few classes."""

from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import icon_owners
from benchmarks.icon_owners import OWNERS
from benchmarks.planted_groups import CLASSES, GROUPS
from benchmarks.study import Arm, Study

ROUNDS, ALPHA = 5, 0.1
POINTS = {"owners": OWNERS, "classes": CLASSES, "noise": 2.0, "alpha": 8.0, "images": 256}
METHODS: dict[str, tuple[str, dict[str, Any], int]] = {
    "fedavg": ("fedavg", {}, 1),
    "local_only": ("local_only", {}, 1),
    "user_centric": ("user_centric", {}, OWNERS),
    "three models": ("user_centric", {"streams": GROUPS}, GROUPS),
}
"""The method, its params, and how many models it makes: each has a version in every round."""


def arm(data: str, method: str, seed: int, cache: Path) -> dict[str, float]:
    """Accuracy on the owners' own tests in percent, and that of the worst owner."""
    name, params, models = METHODS[method]
    asked, versions = {"name": name, "params": {"epochs": 2, **params}}, 1 + models * (ROUNDS - 1)
    if data == "icons":
        report = icon_owners.run(asked, icon_owners.divided("dirichlet", alpha=ALPHA), seed, versions, cache)
    else:
        images = {
            "name": "benchmarks.planted_groups:Planted",
            "params": POINTS | {"seed": seed},
            "partition": {"name": "by_domain"},
        }
        model = {"backbone": {"name": "benchmarks.point_data:Pixels"}}
        evaluate = {"every": 0, "alone": False, "per_class": False}  # or `fedavg` would stop at the permuted labels
        report = icon_owners.run(asked, images, seed, versions, cache, model=model, evaluate=evaluate)
    return _numbers(icon_owners.numbers(report))


def _numbers(found: dict[str, float]) -> dict[str, float]:
    return {name: found[name] for name in ("own tests", "worst")}


def named(method: str, data: str) -> str:
    return f"{method}, {data}"


DATA = ("names", "icons")
ARMS: dict[str, Arm] = {named(m, d): partial(arm, d, m) for d in DATA for m in METHODS}
PAIRS = tuple(
    (named("user_centric", d), named(m, d), number)
    for d in DATA
    for m in METHODS
    if m != "user_centric"
    for number in ("own tests", "worst")
)


STUDY = Study(
    claim="A weighted mean for each client is better than one model for all, on average and for the worst client, "
    "and a few different models do nearly as well as one for each client (EMNIST, CIFAR-10, Stack Overflow; the "
    "paper's tables could not be read).",
    setting=f"{OWNERS} owners, {ROUNDS} synchronous rounds of all, a linear head, two epochs. *names*: noisy points "
    f"of {CLASSES} classes in {GROUPS} planted groups that permute the labels; {POINTS['images']:g} images of an "
    f"owner, spread over the classes by Dirichlet {POINTS['alpha']:g}. *icons*: those of the demo, whose owners are "
    f"others here, by Dirichlet {ALPHA} over the classes. The first round of `user_centric` only computes the "
    "weights. *three models*: owners with similar weights share one.",
    arms=ARMS,
    pairs=PAIRS,
    notes="In *names* the weights leave a part to owners with other names. A smaller `divisor` makes that part "
    "smaller.",
)
