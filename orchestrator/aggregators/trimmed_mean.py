"""The mean of each number without its extreme values."""

import torch
from pydantic import NonNegativeInt

from quorate.compute.tensors import Tensors
from quorate.orchestrator.aggregators._stacked import StackedAggregator, trimmed_mean
from quorate.schemas.base import Frozen


class TrimmedMean(StackedAggregator):
    """The mean of each number without its `hostile` largest and smallest values over the updates.

    That many updates may be arbitrary. Weights are ignored.
    """

    when = (
        "Like `median`, if you know how many owners may be hostile. It uses more of the honest updates. Try `quorate "
        "run stragglers --set 'aggregator={name: trimmed_mean, params: {hostile: 2}}'`."
    )
    costs = (
        "All decoded updates of a version are in memory at once, and each number is sorted. rounds.floor must be above "
        "twice `hostile`."
    )
    sends = "Nothing more. The orchestrator must read each update by itself, so updates cannot be hidden from it."
    paper = "Yin et al., Byzantine-Robust Distributed Learning: Towards Optimal Statistical Rates, arXiv 1803.01498"
    deviations = ("late updates are discounted first; the paper has no late updates",)
    per_number = True

    class Params(Frozen):
        """hostile: how many values are dropped at each end."""

        hostile: NonNegativeInt = 1

    def __init__(self, params: Params) -> None:
        self.hostile, self.least = params.hostile, 2 * params.hostile + 1

    def votes_needed(self, updates: int) -> int:
        """More than it drops at one end."""
        return self.hostile + 1 if self.hostile else 0

    def combine(self, rows: torch.Tensor, weights: torch.Tensor, kept: Tensors) -> torch.Tensor:
        """(n, D), (n) -> (D)."""
        return trimmed_mean(rows, self.hostile)
