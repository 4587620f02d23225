"""The update with the nearest neighbours, or the mean of a few of these."""

import torch
from pydantic import NonNegativeInt, PositiveInt

from quorate.compute.tensors import Tensors
from quorate.orchestrator.aggregators._stacked import StackedAggregator
from quorate.schemas.base import Frozen


class Krum(StackedAggregator):
    """The update whose n - f - 2 nearest neighbours are nearest (Krum), or the mean of `multi` such (Multi-Krum).

    f of n >= 2 f + 3 updates may be arbitrary. The score is the sum of squared distances. Weights are ignored. A single
    update is noisy, so `multi` above 1 is steadier.
    """

    when = (
        "Some owners may be hostile, and honest ones are similar. `rounds.floor` must be at least 2 `hostile` + 3. Try "
        "`quorate run stragglers --set 'aggregator={name: krum, params: {hostile: 2, multi: 3}}' --set rounds.floor=7`."
    )
    costs = (
        "All decoded updates of a version are in memory at once, and every pair of them is compared. With `multi: 1` "
        "the work of all owners but one is dropped. rounds.floor must be at least 2 `hostile` + 3."
    )
    sends = "Nothing more. The orchestrator must read each update by itself, so updates cannot be hidden from it."
    paper = "Blanchard et al., Machine Learning with Adversaries: Byzantine Tolerant Gradient Descent, NIPS 2017"
    deviations = ("late updates are discounted first; the paper has no late updates",)

    class Params(Frozen):
        """hostile: how many of the n updates may be arbitrary (f). multi: how many are averaged, at most n - f - 2."""

        hostile: NonNegativeInt = 1
        multi: PositiveInt = 1

    def __init__(self, params: Params) -> None:
        self.params = params
        self.least = max(2 * params.hostile + 3, params.multi + params.hostile + 2)

    def votes_needed(self, updates: int) -> int:
        """All but the hostile ones. A majority may lose, because updates without a change lie closer together."""
        return updates - self.params.hostile

    def combine(self, rows: torch.Tensor, weights: torch.Tensor, kept: Tensors) -> torch.Tensor:
        """(n, D), (n) -> (D). Among equal scores, the first client's wins."""
        nearest = self.scores(rows.double()).argsort(stable=True)[: self.params.multi]
        return rows[nearest.sort().values].double().mean(dim=0)

    def scores(self, rows: torch.Tensor) -> torch.Tensor:
        """Sum of squared distances to the n - f - 2 nearest others: (n, D) -> (n)."""
        squares = torch.stack([(rows - row).square().sum(dim=1) for row in rows])
        squares.fill_diagonal_(torch.inf)
        return squares.sort(dim=1).values[:, : len(rows) - self.params.hostile - 2].sum(dim=1)
