"""The mean of updates whose norms are bounded."""

import torch
from pydantic import PositiveFloat

from quorate.compute.tensors import Tensors
from quorate.orchestrator.aggregators._stacked import StackedAggregator
from quorate.schemas.base import Frozen


class NormBound(StackedAggregator):
    """The mean of the updates, each shortened to an L2 norm of `bound` where it is longer.

    A huge update counts no more than others, but a wrong one within the bound is not noticed. Weights are ignored,
    because owners report their own.
    """

    when = (
        "Updates may be far too long, and honest owners differ. It misses wrong updates within the bound. Try `quorate "
        "run stragglers --set 'aggregator={name: norm_bound, params: {bound: 1.0}}'`."
    )
    costs = (
        "All decoded updates of a version are in memory at once, and the norm of each is computed. A bound that is too "
        "low slows the training of all."
    )
    sends = "Nothing more. The orchestrator must read each update by itself, so updates cannot be hidden from it."
    paper = "Sun et al., Can You Really Backdoor Federated Learning?, arXiv 1911.07963"
    deviations = (
        "late updates are discounted first; the paper has no late updates",
        "no noise is added",
    )

    class Params(Frozen):
        """bound: the largest norm. Three times the usual one is a good choice; reports do not show norms."""

        bound: PositiveFloat = 1.0

    def __init__(self, params: Params) -> None:
        self.bound, self.least = params.bound, 1

    def combine(self, rows: torch.Tensor, weights: torch.Tensor, kept: Tensors) -> torch.Tensor:
        """(n, D), (n) -> (D): mean of x_i min(1, C / |x_i|)."""
        lengths = rows.double().norm(dim=1)
        shares = (self.bound / lengths.clamp(min=1e-300)).clamp(max=1.0)
        return torch.mean(rows.double() * shares[:, None], dim=0)
