"""The point with the least sum of distances to the updates."""

import torch
from pydantic import PositiveFloat, PositiveInt

from quorate.compute.tensors import Tensors
from quorate.orchestrator.aggregators._stacked import StackedAggregator, weighted_mean
from quorate.schemas.base import Frozen, Plugin


class GeometricMedian(Plugin, StackedAggregator):
    """The point with the least weighted sum of distances to the updates, by smoothed Weiszfeld steps (RFA).

    v <- sum(b_i x_i) / sum(b_i), b_i = w_i / max(nu, |x_i - v|), starting from the weighted mean. Less than half of the
    weight may belong to arbitrary updates. But owners report their own weights, so one that lies about its weight can
    take over the result. If a share h of the weight is hostile, each step leaves h / (1 - h) of a huge update's pull.
    The four steps of the authors' code are too few against one that is a thousand times too large.
    """

    when = (
        "Less than half of the weight is hostile, and you trust the reported image counts. Against huge updates, leave "
        "`steps` high or set `rounds.max_norm`. Try `quorate run stragglers --set aggregator=geometric_median`."
    )
    costs = (
        "All decoded updates of a version are in memory at once, with up to `steps` passes over them. rounds.floor "
        "must be at least 3."
    )
    sends = "Nothing more. The orchestrator must read each update by itself, so updates cannot be hidden from it."
    paper = "Pillutla et al., Robust Aggregation for Federated Learning, arXiv 1912.13445"
    deviations = (
        "late updates are discounted first; the paper has no late updates",
        "up to 32 steps instead of four",
    )

    class Params(Frozen):
        """steps: the most Weiszfeld steps. smoothing: the smallest distance that counts (nu).

        tolerance: stop when the point moves by less than this share of its length.
        """

        steps: PositiveInt = 32
        smoothing: PositiveFloat = 1e-5
        tolerance: PositiveFloat = 1e-6

    params: Params
    least = 3
    uses_weights = True

    def votes_needed(self, updates: int) -> int:
        """More than half of them, by weight."""
        return updates // 2 + 1

    def combine(self, rows: torch.Tensor, weights: torch.Tensor, kept: Tensors) -> torch.Tensor:
        """(n, D), (n) -> (D)."""
        point, x = weighted_mean(rows, weights), rows.double()
        for _ in range(self.params.steps):
            before = point
            shares = weights / (x - point).norm(dim=1).clamp(min=self.params.smoothing)
            point = weighted_mean(rows, shares)
            if float((point - before).norm()) <= self.params.tolerance * float(before.norm()):
                break
        return point
