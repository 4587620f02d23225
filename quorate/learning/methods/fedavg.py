"""Federated averaging of an adapter on frozen features."""

from quorate.learning.method import Traits
from quorate.learning.methods._local import LocalTraining, Training
from quorate.schemas.objective import OBJECTIVES


class FedAvg(LocalTraining):
    """Each owner trains an adapter, by default a linear head; the server takes the weighted mean.

    `adapter` names another one, e.g. `gate`, or with parameters `{name: residual, params: {ratio: 0.3}}`.
    """

    when = (
        "Owners have many images per class, or you need a baseline. With very few, choose `logistic`, `fedclip` or "
        "`gda`. Try `quorate run starter --set method=fedavg`."
    )
    costs = (
        "One local training per update. On domains that no owner trains on, the accuracy may fall below zero-shot: "
        "see *held out* in the report."
    )
    sends = "Up: the change of the adapter. Down: the adapter."
    paper = (
        "McMahan et al., Communication-Efficient Learning of Deep Networks from Decentralized Data, arXiv 1602.05629"
    )
    deviations = (
        "owners train an adapter on a frozen CLIP instead of a whole network, unless the adapter is `tower`",
        "adapters other than the linear head are trained with AdamW instead of SGD",
        "with `auto_steps` each owner whitens the gradients of the linear head by its own features",
    )
    traits = Traits(objectives=OBJECTIVES, standardised=True, noisy_steps=True)

    class Params(Training):
        """The adapter, and how a client trains it."""
