"""FedProx: local training that stays near the incoming model."""

from pydantic import NonNegativeFloat

from quorate.compute.tensors import Tensors
from quorate.learning.local import Fit
from quorate.learning.method import Traits
from quorate.learning.methods._penalised import Penalised, PenalisedTraining
from quorate.learning.penalties import Proximal
from quorate.learning.setting import Setting
from quorate.schemas.objective import OBJECTIVES


class FedProx(PenalisedTraining):
    """FedAvg with the term mu/2 ||w - w_t||^2 in each owner's loss, where w_t is the incoming model."""

    when = (
        "Owners' data differ so much that their models drift apart over several local epochs. Try `quorate run starter "
        "--set method=fedprox`."
    )
    costs = (
        "Owners: hardly more than `fedavg`, for the distance to the incoming model in each step. If `mu` is too high, "
        "all owners learn more slowly."
    )
    sends = "As many bytes as `fedavg`."
    paper = "Li et al., Federated Optimization in Heterogeneous Networks, arXiv 1812.06127"
    deviations = (
        "owners train an adapter on a frozen CLIP instead of a whole network, unless the adapter is `tower`",
        "adapters other than the linear head are trained with AdamW instead of SGD",
        "in the unit `step`, the term has the weight mu / lr, and is applied after each step instead of in the loss",
        "every owner trains all epochs; a slow owner's update is aggregated later, instead of being trained for less",
        "owners are drawn uniformly and weighted by images; the paper draws them by images and weights them equally",
    )
    traits = Traits(objectives=OBJECTIVES, standardised=True, noisy_steps=True)
    strengths = ("mu",)

    class Params(Penalised):
        """The adapter, and how a client trains it.

        mu: the strength of the penalty. 0 is FedAvg; the paper tunes it over 0.001, 0.01, 0.1 and 1. In the unit
        `step`, each step ends by dividing the distance to the incoming model by 1 + mu.
        """

        mu: NonNegativeFloat = 0.01

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.mu = params.mu

    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        """Train the incoming adapter with the proximal term. In the unit `weights`, the metric `loss` includes it."""
        module = self.restore(setting, group, incoming)
        start = [p.detach() for p in module.parameters()]
        return Fit(module, self.recipe_for(setting), Proximal(start, self.mu, self.penalty_unit(setting)))
