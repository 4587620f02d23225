"""The median of each number."""

import torch
from pydantic import NonNegativeInt

from quorate.compute.tensors import Tensors
from quorate.orchestrator.aggregators._stacked import StackedAggregator, trimmed_mean
from quorate.schemas.base import Frozen


class Median(StackedAggregator):
    """The median of each number over the updates; for an even count, the mean of the two middle values.

    Fewer than half of the updates may be arbitrary. Weights are ignored, and honest owners that differ from most
    others have no influence.
    """

    when = (
        "Fewer than half of the owners may be hostile, and honest ones are similar. Try `quorate run stragglers --set "
        "aggregator=median`."
    )
    costs = (
        "All decoded updates of a version are in memory at once, and each number is sorted. rounds.floor must be above "
        "twice `hostile`, and a version waits for that many."
    )
    sends = "Nothing more. The orchestrator must read each update by itself, so updates cannot be hidden from it."
    paper = "Yin et al., Byzantine-Robust Distributed Learning: Towards Optimal Statistical Rates, arXiv 1803.01498"
    deviations = ("late updates are discounted first; the paper has no late updates",)
    per_number = True

    class Params(Frozen):
        """hostile: how many updates of a version may be arbitrary; rounds.floor must leave more honest ones."""

        hostile: NonNegativeInt = 1

    def __init__(self, params: Params) -> None:
        self.least = 2 * params.hostile + 1

    def votes_needed(self, updates: int) -> int:
        """Half of them."""
        return (updates + 1) // 2

    def combine(self, rows: torch.Tensor, weights: torch.Tensor, kept: Tensors) -> torch.Tensor:
        """(n, D), (n) -> (D)."""
        return trimmed_mean(rows, (len(rows) - 1) // 2)
