"""The mean of updates, each clipped around the last step."""

import torch
from pydantic import PositiveFloat, PositiveInt

from quorate.compute.tensors import Tensors
from quorate.orchestrator.aggregators._stacked import StackedAggregator
from quorate.schemas.base import Frozen, Plugin

CENTRE = "centre"


class CenteredClipping(Plugin, StackedAggregator):
    """Clips the updates around the last version's step, averages them, and repeats that around the result.

    v <- v + 1/n sum((x_i - v) min(1, tau / |x_i - v|)). The centre v is kept between versions, one per variant. Weights
    are ignored. Without momentum on the owners, an attack that stays the same over many versions can slowly move the
    centre.
    """

    when = (
        "Some owners may be hostile, and successive steps are similar. Too low a `tau` slows training. Try `quorate "
        "run stragglers --set 'aggregator={name: centered_clipping, params: {tau: 0.5}}'`."
    )
    costs = (
        "All decoded updates of a version are in memory at once, with `steps` passes over them. The state holds one "
        "more model per variant."
    )
    sends = "Nothing more. The orchestrator must read each update by itself, so updates cannot be hidden from it."
    paper = "Karimireddy, He, Jaggi, Learning from History for Byzantine Robust Optimization, arXiv 2012.10333"
    deviations = (
        "late updates are discounted first; in the authors' asynchronous form a missing update counts as 0",
        "momentum on the owners is a separate transform, `momentum`",
    )

    class Params(Frozen):
        """tau: the longest distance from the centre that counts in full. steps: how often the centre moves."""

        tau: PositiveFloat = 1.0
        steps: PositiveInt = 3

    params: Params

    def combine(self, rows: torch.Tensor, weights: torch.Tensor, kept: Tensors) -> torch.Tensor:
        """(n, D), (n) -> (D), which is kept as the next centre, float32."""
        x = rows.double()
        point = kept[CENTRE].double() if CENTRE in kept else torch.zeros(x.shape[1], dtype=torch.float64)
        for _ in range(self.params.steps):
            away = x - point
            shares = (self.params.tau / away.norm(dim=1).clamp(min=1e-300)).clamp(max=1.0)
            point = point + (away * shares[:, None]).mean(dim=0)
        kept[CENTRE] = point.float()
        return point
