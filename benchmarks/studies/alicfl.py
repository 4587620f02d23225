"""ALICFL, LICFL's adaptive rule, against each of its server rules alone, one model for all, and none that is shared."""

from collections.abc import Mapping
from functools import partial
from pathlib import Path
from statistics import mean
from typing import Any

import numpy as np

from benchmarks import planted_groups
from benchmarks.planted_groups import CLASSES, GROUPS, OWNERS
from benchmarks.point_data import DIM
from benchmarks.study import Arm, Study, course

ROUNDS, NOISE, ETA = 10, 3.0, 0.1
STEPS = {"small steps": 0.003, "large steps": 0.05}
"""The clients' learning rates."""


def cohorts(rule: str, **params: Any) -> dict[str, Any]:
    """LICFL with a server rule; told how many groups there are, so that they are found in all arms alike."""
    return {"name": "licfl", "params": {"rule": rule, "eta": ETA, "cohorts": GROUPS, **params}}


FIXED = ("fedavg", "fedadagrad", "fedyogi", "fedadam")
METHODS: dict[str, dict[str, Any]] = {
    "one model": {"name": "fedavg", "params": {}},
    "local_only": {"name": "local_only", "params": {}},
    **{f"cohorts, {rule}": cohorts(rule) for rule in FIXED},
    "alicfl, norm_drift": cohorts("adaptive"),
    "alicfl, loss": cohorts("adaptive", selection="loss"),
}


def arm(method: Mapping[str, Any], lr: float, seed: int, cache: Path) -> dict[str, float]:
    """Accuracies on the owners' own tests in percent: at the end, and the mean of the course. Uploads."""
    asked = {**method, "params": {"lr": lr, "batch": 16, **method["params"]}}
    each = GROUPS if method["name"] == "licfl" else 1
    points = {"noise": NOISE, "alpha": 1.0}
    made = planted_groups.experiment(asked, points, seed, 1 + each * (ROUNDS - 1), every=each)
    outcome, groups = planted_groups.ran(made, cache)
    seen = [(up, mean(owners)) for up, owners in course(outcome.events)]
    at = [OWNERS * n for n in range(1, ROUNDS + 1)]
    speed = np.interp(at, [up for up, _ in seen], [accuracy for _, accuracy in seen]).mean()
    found = {"own tests": seen[-1][1], "mean of the course": float(speed)}
    sent = {"uploads": float(planted_groups.uploads(outcome))}
    return found | sent | ({"ARI": planted_groups.found(groups)} if groups else {})


def named(method: str, steps: str) -> str:
    return f"{method}, {steps}"


ARMS: dict[str, Arm] = {named(m, s): partial(arm, METHODS[m], STEPS[s]) for s in STEPS for m in METHODS}
NUMBERS = ("own tests", "mean of the course")
PAIRS = tuple(
    (named("alicfl, loss", s), named(other, s), number)
    for s in STEPS
    for number in NUMBERS
    for other in METHODS
    if other != "alicfl, loss"
)


STUDY = Study(
    claim="In every round, each cohort chooses a server rule among FedAvg, FedAdagrad, FedYogi and FedAdam. The "
    "cohorts then reach more accuracy, and faster, than with any single rule or with one model for all "
    "(telemetry of 100 machines; the paper's numbers could not be read).",
    setting=f"The owners of the licfl study ({OWNERS} with 64 points each, {CLASSES} classes, {GROUPS} planted "
    f"groups that permute the labels, Dirichlet 1) with more noise ({NOISE:g} in {DIM} dimensions). A "
    f"linear head, {ROUNDS} synchronous rounds or as many uploads by cohort. All arms know the number of "
    f"groups. Clients take small steps (Adam at {STEPS['small steps']:g}) or large ones "
    f"({STEPS['large steps']:g}). The rules have eta {ETA:g}, the best of 0.01, 0.03 and 0.1 for small "
    f"steps on two other seeds. *mean of the course*: mean of the accuracies after every {OWNERS} uploads, "
    "which rewards speed.",
    arms=ARMS,
    pairs=PAIRS,
    notes="If you know how large the clients' steps are, choose the rule for them; `selection: loss` is for "
    "those who do not, and it costs some rounds, because it tries each rule once. It judges by the "
    "training losses that clients report anyway, and with large steps these mislead: on seed 100 the loss "
    "of FedAdam is half of that of plain averaging, and its accuracy is 2 points lower, because 64 noisy "
    "points are learnt by heart. Validation errors in place of losses were better with large steps (0 to "
    "5.4 points on three seeds) and worse with small ones (1.0 to 1.5); they are not built. `selection: "
    "norm_drift` chose one fixed rule in every run, the one with the shortest steps. It stays the default "
    "because it is nearest to the paper as far as that could be read.",
)
