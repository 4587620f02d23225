"""Updates calibrated by the last update of every client, so that clients that answer often do not dominate."""

from collections.abc import Mapping

import torch

from quorate.compute.tensors import Tensors
from quorate.learning.orchestrator_plugins import Aggregator, Fold
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.errors import AggregationError


class Ca2fl(Plugin, Aggregator):
    """The mean of updates, each minus its owner's last one, plus the mean of all owners' last updates.

    v = 1/N sum_i h_i + 1/M sum_(i in the version) (delta_i - h_i) over N owners and the M updates of the version; h_i
    is the owner's last aggregated update, or 0. For runs in which fast owners answer more often than slow ones with
    non-IID data. It keeps references to the last updates, and their sum. Weights are ignored. Staleness is not
    discounted, because the calibration corrects for it.
    """

    when = (
        "Fast owners answer more often than slow ones that have non-IID data. Try `quorate run stragglers --set "
        "aggregator=ca2fl`."
    )
    costs = (
        "The last update of each owner stays in the store, and the orchestrator reads it again with the next one, so "
        "it reads twice as much at the close. The state holds one more model, in float64."
    )
    sends = "Nothing more. The orchestrator must read each update by itself, so updates cannot be hidden from it."
    paper = (
        "Wang et al., Tackling the Data Heterogeneity in Asynchronous Federated Learning with Cached Update "
        "Calibration, ICLR 2024"
    )
    deviations = (
        "the formula agrees with the abstract and with FLGo's unofficial code; the full paper was not consulted",
        "the cache keeps updates as they arrived; the paper's form with a quantised cache is not implemented",
        "if an owner has two updates in a version, its last update of an earlier version is subtracted from both, and "
        "the later one is kept; FLGo subtracts the first from the second, so that only the second changes the step",
    )
    recalls = True
    discounts = False
    clients = 1

    class Params(Frozen):
        """No parameters."""

    def meet(self, sizes: Mapping[str, int]) -> None:
        """Set N, the number of training clients."""
        self.clients = max(1, len(sizes))

    def fold(self, kept: Tensors | None = None) -> "CalibratedFold":
        """An empty fold. kept: the sum of all last updates, float64."""
        return CalibratedFold(self.clients, kept or {})


class CalibratedFold(Fold):
    """The updates so far. kept: the sum of all clients' last updates; `result` puts those of this version in."""

    def __init__(self, clients: int, kept: Tensors) -> None:
        self.clients, self.kept = clients, dict(kept)
        self.last: dict[str, Tensors] = {}
        self.new: dict[str, Tensors] = {}
        self.total: Tensors = {}
        self.count = 0

    def recall(self, client: str, update: Tensors) -> None:
        """Keep the owner's last counted update."""
        self.last[client] = update

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Add an update."""
        self.count += 1
        self.new[client] = update
        for name, change in self._changes(client, update).items():
            self.total[name] = self.total[name] + change if name in self.total else change

    def result(self) -> Tensors:
        """The step, float32. Raises AggregationError if nothing was added."""
        if not self.count:
            raise AggregationError("there is no update to calibrate")
        means = {name: t / self.count for name, t in self.total.items()}
        step = {name: t + self.kept[name] / self.clients if name in self.kept else t for name, t in means.items()}
        for client, update in self.new.items():  # the later one, if a client has two
            for name, change in self._changes(client, update).items():
                self.kept[name] = self.kept[name] + change if name in self.kept else change
        return {name: t.to(torch.float32) for name, t in step.items()}

    def _changes(self, client: str, update: Tensors) -> Tensors:
        last = self.last.get(client, {})
        return {k: t.double() - last[k].double() if k in last else t.double() for k, t in update.items()}
