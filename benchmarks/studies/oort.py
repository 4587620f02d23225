"""Oort where owners differ in speed and in how much they hold: time to an accuracy, on the virtual clock."""

from collections import defaultdict
from functools import partial
from pathlib import Path
from statistics import mean
from typing import Any, NamedTuple

from benchmarks import process, race
from benchmarks.study import Arm, Study
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Experiment

OWNERS, CLASSES, MANY, IMAGES, SPREAD = 80, 10, 40, 15, 1.0
MOST, QUORUM, VERSIONS, EVERY, SPAN = 10, 8, 45, 3, 3
"""Asked and counted in a version; versions; between two evaluations; evaluations that are averaged."""
FRESH = (5, 6, 7, 8, 9)
"""Pilots, by which values and arms were chosen, had seeds from 0 to 4."""
TARGET, MOMENT_S = 60.0, 30.0
"""Percent to reach; virtual seconds at which all are compared: no arm has ended by then."""


class Case(NamedTuple):
    """params: of the selector, none for uniform; clip 0 cuts every utility to the lowest, so that all are alike.

    weight: of an update in the mean.
    """

    params: dict[str, Any] | None
    classes: int = CLASSES
    weight: str = "images"


CASES = {
    "uniform": Case(None),
    "oort": Case({}),
    "no system utility": Case({"penalty": 0}),
    "no statistical utility": Case({"clip": 0}),
    "no exploration": Case({"explore": 0, "least": 0}),
    "no limit of askings": Case({"most": None}),
    "uniform, even": Case(None, weight="uniform"),
    "oort, even": Case({}, weight="uniform"),
    "no statistical utility, even": Case({"clip": 0}, weight="uniform"),
    f"uniform, {MANY} classes": Case(None, MANY),
    f"oort, {MANY} classes": Case({}, MANY),
}


class Point(NamedTuple):
    """An evaluated version: when it was committed, and its accuracy in percent, mean over the last evaluations."""

    version: int
    seconds: float
    accuracy: float


def experiment(case: Case, seed: int) -> Experiment:
    """Some more are asked than count: the others' updates are thrown away. One epoch: losses are of the old model."""
    rounds = race.AT_CLOSE | {"in_flight": MOST, "quorum": QUORUM, "floor": QUORUM}
    made = race.experiment(rounds, seed, every=EVERY, owners=OWNERS, classes=case.classes, per_class=IMAGES)
    assert made.data is not None
    more, sgd = {"skew": 0.0, "spread": SPREAD}, {"epochs": 1, "lr": 0.5, "weight": case.weight}
    changes = {
        "data": made.data.model_copy(
            update={"name": "benchmarks.uneven_owners:Uneven", "params": made.data.params | more}
        ),
        "method": Choice(name="fedavg", params=made.method.params | sgd),
        "rounds": made.rounds.model_copy(update={"versions": VERSIONS}),
        "selector": Choice(name="uniform") if case.params is None else Choice(name="oort", params=case.params),
    }
    return made.model_copy(update=changes)


def arm(case: Case, seed: int, cache: Path) -> dict[str, float]:
    """Virtual seconds and uploads to the target, accuracies at an equal time and after equal uploads, who counted.

    With many classes nothing is near the target.
    """
    _, outcome = process.run(experiment(case, seed), cache)
    points = course(outcome)
    reached = next((p for p in points if p.accuracy >= TARGET), points[-1])
    to_target = {TO_TARGET: reached.seconds, UPLOADS: float(MOST * reached.version)} if case.classes == CLASSES else {}
    counted = [share.accepted for share in outcome.report.ledger.values() if share.accepted]
    return to_target | {
        AT_MOMENT: max((p for p in points if p.seconds <= MOMENT_S), key=lambda p: p.version).accuracy,
        "accuracy": points[-1].accuracy,
        "owners counted": float(len(counted)),
        "s": points[-1].seconds,
    }


def course(outcome: Outcome) -> list[Point]:
    """Its evaluated versions."""
    at, found = {0: 0.0}, defaultdict(list)
    for e in outcome.events:
        if e.event == "closed":
            at[e.version] = e.at
        elif e.event == "evaluated":
            found[e.version].append(100 * float(e.facts["accuracy"]))
    means = [(version, mean(found[version])) for version in sorted(found)]
    return [
        Point(version, at[version], mean(a for _, a in means[max(0, i - SPAN + 1) : i + 1]))
        for i, (version, _) in enumerate(means)
    ]


TO_TARGET, UPLOADS, AT_MOMENT = f"s to {TARGET:g} %", f"uploads to {TARGET:g} %", f"accuracy at {MOMENT_S:g} s"
NUMBERS = (TO_TARGET, UPLOADS, AT_MOMENT, "accuracy")
ARMS: dict[str, Arm] = {name: partial(arm, case) for name, case in CASES.items()}
ABLATIONS = ("uniform", "no system utility", "no statistical utility", "no exploration", "no limit of askings")
PAIRS = (
    *(("oort", other, number) for other in ABLATIONS for number in NUMBERS),
    *(("oort, even", f"{other}, even", n) for other in ("uniform", "no statistical utility") for n in NUMBERS),
    *((f"oort, {MANY} classes", f"uniform, {MANY} classes", number) for number in (AT_MOMENT, "accuracy")),
)


STUDY = Study(
    claim="Clients that are chosen by loss, number of images and speed bring a model to an accuracy in 1.2 to "
    "14.1 times less time, and to 1.3 to 9.8 % more accuracy, than clients chosen at random (real data "
    "sets with thousands of clients).",
    setting=f"{OWNERS} owners of two of {CLASSES} classes, with noisy points in 64 dimensions; the median owner has "
    f"{IMAGES} of each class (lognormal, sigma 1). The seconds per owner are lognormal too (median 1, sigma "
    f"1) and do not depend on its data. A linear head, plain SGD, one epoch. {MOST} clients are asked and "
    f"the first {QUORUM} count, in {VERSIONS} versions, so every arm asks equally many. *s* is on the "
    f"virtual clock: the whole run, and the time until the mean accuracy of {SPAN} evaluations (one in "
    f"{EVERY} versions) is {TARGET:g} %, or the end. *accuracy*: at the end, after equal uploads. *no "
    "statistical utility*: as if all losses and numbers of images were equal. *no limit of askings*: a "
    "client may be asked any number of times. *even*: all updates have equal weight in the mean; elsewhere "
    f"their weight is the number of images, which oort uses too. *{MANY} classes* in place of {CLASSES}, so "
    f"few owners have each class. No setting was chosen on seeds {FRESH[0]} to {FRESH[-1]}.",
    arms=ARMS,
    pairs=PAIRS,
    seeds=FRESH,
    notes="The gain is in time, not in uploads or final accuracy, and it comes from speed: the statistical "
    "utility adds nothing here, because everybody's images are equally hard. The utility counts images, "
    "and so does the mean, so the largest owners count twice; `weight: uniform` avoids that. An owner that "
    "reports a false loss is asked far more often: 86 of 300 times in place of once, with 30 owners of "
    "whom three are asked at a time. `most: 10` limited it to 52.",
)
