"""CA2FL where slow owners have other data than fast ones, and whoever answers is replaced at once."""

import tempfile
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

from benchmarks import process, race
from benchmarks.study import Arm, Study
from quorate.compute.tensors import Tensors
from quorate.orchestrator.aggregators.ca2fl import Ca2fl, CalibratedFold
from quorate.orchestrator.experiment.loader import plan
from quorate.orchestrator.run import execute
from quorate.orchestrator.storage.run_folder import Outcome
from quorate.schemas.base import Choice
from quorate.schemas.experiment import Experiment

OWNERS, HORIZON_S, TARGET = 30, 40, 0.33
LONGER_S = 120
"""Virtual seconds in which synchronous versions have about as many uploads."""
SLOW = 10
"""How many owners are called slow: those of whom the fewest updates were counted."""
NOW = {"in_flight": 10, "refill": "at_arrival", "max_staleness": 100}
BUFFERED: dict[str, Any] = NOW | {"quorum": 5, "floor": 5}
AS_IT_IS: dict[str, Any] = BUFFERED | {"staleness": "constant"}


class Discounted(Ca2fl):
    """CA2FL in which what a late update changes counts less."""

    discounts = True

    def fold(self, kept: Tensors | None = None) -> CalibratedFold:
        return DiscountedFold(self.clients, kept or {})


class DiscountedFold(CalibratedFold):
    """The aggregation of this rule."""

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        before = dict(self.total)
        super().add(client, update, weight, discount)
        self.total = {k: before[k] + discount * (t - before[k]) if k in before else discount * t
                      for k, t in self.total.items()}  # fmt: skip


class LastOnes(Ca2fl):
    """The cache alone: a version is the mean of everybody's last update."""

    def fold(self, kept: Tensors | None = None) -> CalibratedFold:
        return LastFold(self.clients, kept or {})


class LastFold(CalibratedFold):
    """The aggregation of this rule."""

    def result(self) -> Tensors:
        super().result()
        return {name: (t / self.clients).float() for name, t in self.kept.items()}


def arm(
    rounds: dict[str, Any], aggregator: str, every: int, seed: int, cache: Path, *, alike: bool = False,
    horizon_s: int = HORIZON_S,
) -> dict[str, float]:  # fmt: skip
    """Virtual seconds and uploads to the target (to the end, if it is never reached), and accuracies in percent."""
    asked = race.experiment(rounds, seed, every=every, owners=OWNERS)
    changes: dict[str, Any] = {"aggregator": Choice(name=aggregator)}
    if alike and asked.data:
        changes["data"] = asked.data.model_copy(update={"partition": Choice(name="iid", params={"clients": OWNERS})})
    outcome = ran(asked.model_copy(update=changes), cache, horizon_s)
    course, slow = (race.course(o, target=TARGET, horizon_s=horizon_s) for o in (outcome, of_slow(outcome)))
    end = course.to_target_s or horizon_s
    return {
        TO_TARGET: end,
        UPLOADS: float(sum(at <= end for at in race.uploads(outcome.events))),
        "at the end": 100 * course.final,
        "slow owners": 100 * slow.final,
    }


def ran(asked: Experiment, cache: Path, horizon_s: int) -> Outcome:
    """A run that is cancelled at the horizon."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as folder:
        made, runtime = plan(asked), process.runtime(Path(folder), cache)
        referee = race.Referee(0.0, horizon_s, lambda: runtime.state.flag(asked.name, "cancel"))
        return execute(made, runtime, asked.name, referee.watch)


def of_slow(outcome: Outcome) -> Outcome:
    """The same run without what the others were judged by."""
    ledger = outcome.report.ledger
    slow = sorted(ledger, key=lambda client: (ledger[client].accepted, client))[:SLOW]
    seen = [e for e in outcome.events if e.event != "evaluated" or e.client in slow]
    return replace(outcome, events=seen)


TO_TARGET, UPLOADS = f"s to {100 * TARGET:g} %", "uploads until then"
HERE = "benchmarks.studies.ca2fl"
SYNCHRONOUS: dict[str, Any] = race.AT_CLOSE | {"in_flight": 10, "quorum": 10, "floor": 10}
ASYNC: dict[str, Any] = race.MODES["FedAsync"] | {"in_flight": 10}
ARMS: dict[str, Arm] = {
    "FedAvg": partial(arm, SYNCHRONOUS, "mean", 1, horizon_s=LONGER_S),
    "FedAsync": partial(arm, ASYNC, "mean", 10),
    "FedBuff": partial(arm, BUFFERED, "mean", 2),
    "no cache": partial(arm, AS_IT_IS, "mean", 2),
    "cache alone": partial(arm, AS_IT_IS, f"{HERE}:LastOnes", 2),
    "discounted": partial(arm, BUFFERED, f"{HERE}:Discounted", 2),
    "ca2fl": partial(arm, AS_IT_IS, "ca2fl", 2),
    "FedBuff, alike": partial(arm, BUFFERED, "mean", 2, alike=True),
    "ca2fl, alike": partial(arm, AS_IT_IS, "ca2fl", 2, alike=True),
}
NUMBERS = (TO_TARGET, UPLOADS, "at the end", "slow owners")
COMPARED = (
    *(("ca2fl", other) for other in ("FedAvg", "FedAsync", "FedBuff", "no cache", "cache alone", "discounted")),
    ("FedBuff", "no cache"),
    ("ca2fl, alike", "FedBuff, alike"),
)


STUDY = Study(
    claim="In asynchronous training with a buffer, fast clients answer more often than slow ones that have other "
    "data. Updates that are calibrated by everybody's cached last update converge faster than FedBuff and "
    "FedAsync, and nothing more is sent (CIFAR-10, CIFAR-100, text; the paper's numbers could not be "
    "read).",
    setting=f"The task of the race in docs/benchmarks.md with {OWNERS} owners of two of 40 classes each. Their "
    "speeds are lognormal (sigma 1, drawn once per owner). `fedavg` with a linear head and plain SGD for "
    f"{HORIZON_S} virtual seconds, 10 in flight, 5 updates per version; a client that has answered is "
    "replaced at once. server_lr is 1; of 0.3, 0.5, 1 and 2 it was about the best for both methods on two "
    "other seeds. *FedBuff*: the mean, late updates discounted by 1/sqrt(1 + lag). *no cache*: ca2fl "
    "without a memory, which is the mean without discount. *cache alone*: the mean of everybody's last "
    "update. *discounted*: ca2fl with a discount of 1/sqrt(1 + lag) on the change by a late update. "
    "*FedAsync*: every answer is mixed in with 0.6/sqrt(1 + lag). *FedAvg*: synchronous versions of 10, "
    f"for {LONGER_S} s. *alike*: the same points dealt out to everybody, so slow owners have nothing of "
    f"their own. *{TO_TARGET}* and *{UPLOADS}* count until the first version with that accuracy, or to the "
    f"end. Accuracies are in percent, means over the last {race.LAST_S} s. *slow owners* are the {SLOW} "
    "owners with the fewest counted updates.",
    arms=ARMS,
    pairs=tuple((first, other, number) for first, other in COMPARED for number in NUMBERS),
    notes="Most of the gain comes from the cache. The slow third of the owners stays below the mean of all, by "
    "3.6 ± 3.3 points in place of FedBuff's 10.4 ± 3.3, so the bias shrinks and does not vanish. `ca2fl` "
    "refuses a discount for staleness because the discount showed no effect.",
)
