"""The weighted mean of updates."""

import torch

from quorate.compute.tensors import Tensors
from quorate.learning.orchestrator_plugins import Aggregator, Fold
from quorate.schemas.base import Frozen, Plugin
from quorate.schemas.errors import AggregationError


class Mean(Plugin, Aggregator):
    """Weighted mean of the updates, each discounted by its staleness.

    step = sum(w_i s_i delta_i) / sum(w_i). The discount s_i is in the numerator only, so that it does not cancel: a
    single update with s = 0.5 moves the model by half of its delta. This is FedAvg with s = 1 (arXiv 1602.05629), and
    FedBuff with s = 1/sqrt(1 + lag) (arXiv 2106.06639). Sums are float64, so the order of arrival does not matter.
    """

    uses_weights = True

    class Params(Frozen):
        """No parameters."""

    def fold(self, kept: Tensors | None = None) -> "MeanFold":
        """An empty sum."""
        return MeanFold()


class MeanFold(Fold):
    """A running weighted sum in float64."""

    def __init__(self) -> None:
        self.total: Tensors = {}
        self.weight = 0.0

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Add an update."""
        self.weight += weight
        for name, delta in update.items():
            if name not in self.total:
                self.total[name] = torch.zeros_like(delta, dtype=torch.float64)
            self.total[name].add_(delta, alpha=weight * discount)

    def result(self) -> Tensors:
        """The mean, float32. Raises AggregationError if all weights are 0."""
        if self.weight <= 0:
            raise AggregationError("all updates have weight 0")
        return {name: (t / self.weight).to(torch.float32) for name, t in self.total.items()}
