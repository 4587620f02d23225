"""The base of aggregators that compare all updates of a version with one another.

Needs memory for one model per update, float32.
"""

from abc import abstractmethod

import torch

from quorate.compute.tensors import Tensors, unflatten
from quorate.learning.orchestrator_plugins import Aggregator, Fold
from quorate.schemas.errors import AggregationError


class StackedAggregator(Aggregator):
    """Combines a matrix with one row per client: its update, discounted if it is late, as a single vector.

    Each client has only one row. With a late update beside a newer one, a hostile client would count as two.
    """

    per_owner = True

    @abstractmethod
    def combine(self, rows: torch.Tensor, weights: torch.Tensor, kept: Tensors) -> torch.Tensor:
        """The step, (D). rows: float32 (n, D). weights: float64 (n), > 0. kept: tensors for the next version."""

    def fold(self, kept: Tensors | None = None) -> "StackedFold":
        """An empty stack."""
        return StackedFold(self, kept or {})


class StackedFold(Fold):
    """The updates so far, by client."""

    def __init__(self, aggregator: StackedAggregator, kept: Tensors) -> None:
        self.aggregator, self.kept = aggregator, dict(kept)
        self.rows: dict[str, torch.Tensor] = {}
        self.weights: dict[str, float] = {}
        self.form: Tensors = {}

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Keep an update."""
        self.form = {name: update[name] for name in sorted(update)}
        self.rows[client] = discount * torch.cat([torch.zeros(0), *(t.reshape(-1) for t in self.form.values())])
        self.weights[client] = weight

    def result(self) -> Tensors:
        """The step, float32. Raises AggregationError if there are updates of too few clients."""
        if len(self.rows) < self.aggregator.least:
            raise AggregationError(
                f"the aggregator needs updates of at least {self.aggregator.least} owners, but there are "
                f"{len(self.rows)}",
                hint="raise rounds.floor",
            )
        if not self.form:  # the method sends no tensors
            return {}
        weights = torch.tensor(list(self.weights.values()), dtype=torch.float64)
        step = self.aggregator.combine(torch.stack(list(self.rows.values())), weights, self.kept).float()
        return unflatten(step, self.form)


def weighted_mean(rows: torch.Tensor, weights: torch.Tensor) -> torch.Tensor:
    """sum(w_i x_i) / sum(w_i), summed in float64: (n, D), (n) -> (D)."""
    return (weights @ rows.double()) / weights.sum()


def trimmed_mean(rows: torch.Tensor, dropped: int) -> torch.Tensor:
    """The mean of each column without its `dropped` largest and smallest values, in float64: (n, D) -> (D)."""
    return rows.sort(dim=0).values[dropped : len(rows) - dropped].double().mean(dim=0)
