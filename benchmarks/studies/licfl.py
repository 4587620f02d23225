"""LICFL where groups are planted: owners who call the same things by other names."""

from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import planted_groups
from benchmarks.planted_groups import CLASSES, GROUPS, OWNERS
from benchmarks.point_data import DIM
from benchmarks.study import Arm, Study

ROUNDS = 10
FEW = {"images": 64, "epochs": 1}
MANY = {"images": 256, "epochs": 5}
"""Images of an owner, epochs of a local training. Chosen on seeds 100 to 119."""
SETTINGS: dict[str, tuple[float, dict[str, int]]] = {
    "Dirichlet 1": (1.0, FEW),
    "Dirichlet 0.3": (0.3, FEW),
    "Dirichlet 0.3, 256 images": (0.3, MANY),
    "Dirichlet 0.1": (0.1, FEW),
    "Dirichlet 0.1, 256 images": (0.1, MANY),
}
METHODS: dict[str, tuple[str, dict[str, Any]]] = {
    "fedavg": ("fedavg", {}),
    "licfl": ("licfl", {}),
    "licfl, told 3": ("licfl", {"cohorts": GROUPS}),
}


def arm(method: str, setting: str, seed: int, cache: Path) -> dict[str, float]:
    """Accuracy on the owners' own tests in percent, uploads, and how well the groups were found (1: exactly)."""
    name, params = METHODS[method]
    alpha, size = SETTINGS[setting]
    asked = {"name": name, "params": {"lr": 0.05, "batch": 16, "epochs": size["epochs"], **params}}
    points = {"noise": 1.0, "alpha": alpha, "images": size["images"]}
    outcome, groups = planted_groups.rounds(asked, points, seed, ROUNDS, cache)
    uploads = float(planted_groups.uploads(outcome))
    found = {"own tests": 100 * (outcome.report.accuracy.mean or 0.0), "uploads": uploads}
    if groups:
        found |= {"ARI": planted_groups.found(groups), "cohorts": float(len(set(groups.values())))}
    return found


def named(method: str, setting: str) -> str:
    return f"{method}, {setting}"


ARMS: dict[str, Arm] = {named(m, s): partial(arm, m, s) for s in SETTINGS for m in METHODS}
PAIRS = tuple((named(m, s), named("fedavg", s), "own tests") for s in SETTINGS for m in METHODS if m != "fedavg")


STUDY = Study(
    claim="Clients whose first updates are alike form cohorts. A model per cohort is better for each client than "
    "one model for all, and nothing more is sent (industrial telemetry; the paper's numbers could not be "
    "read). Expected here: the planted groups are found exactly (ARI 1) down to Dirichlet 0.3.",
    setting=f"{OWNERS} owners of noisy points in {DIM} dimensions, {CLASSES} classes, and three planted groups that "
    "permute the labels. A Dirichlet distribution determines how an owner's images spread over the classes "
    f"(a small number: few classes). Owners have {FEW['images']} images, three fifths of them for training, "
    f"and train for one epoch; or {MANY['images']} images and {MANY['epochs']} epochs, which was chosen on "
    f"other seeds. A linear head. `fedavg` has {ROUNDS} synchronous rounds. `licfl` has one round of all "
    "owners, and then as many versions as its cohorts need for the same number of uploads. *told 3* knows "
    "how many groups there are.",
    arms=ARMS,
    pairs=PAIRS,
    notes="Whether the groups are found depends on the data, not on the clustering: with 38 training images and "
    "three steps, an update says nearly as much about which classes an owner has as about what it calls "
    "them. More images help most, more epochs a little. At Dirichlet 0.3 with 64 images and the number of "
    "groups given, 12 of 20 other seeds were exact. Three components in place of five (15), the sum of the "
    "first four updates (19) and grouping after three common rounds (20) did better; updates of unit "
    "length, ten components and leaving out the bias did not. None of this is built: the paper groups "
    "after the first round, and in asynchronous modes later updates start from different versions and "
    "cannot be compared. If you know the number of groups, set `cohorts`, since the gap between the "
    "eigenvalues finds too many. One enormous update does not hide the groups; several equal ones form a "
    "group of their own, and six of different directions do hide the groups unless `rounds.max_norm` is "
    "set. Grouping 100 updates of 500,000 numbers takes the orchestrator 4 s of CPU time and 1.7 GB.",
)
