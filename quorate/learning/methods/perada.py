"""PerAda: a personal adapter for each client beside the shared one, which a worker improves by distillation."""

import math
from collections.abc import Iterator
from dataclasses import replace
from typing import Literal

from pydantic import NonNegativeFloat, NonNegativeInt
from torch import nn

from quorate.compute.tensors import Tensors, cloned
from quorate.learning.method import Client, Merged, Traits, Update
from quorate.learning.methods._distillation import Teaching, best_student
from quorate.learning.methods._penalised import Penalised, PenalisedTraining
from quorate.learning.penalties import Proximal
from quorate.learning.setting import Setting
from quorate.learning.training import fit, local_update
from quorate.schemas.experiment import Experiment
from quorate.schemas.method_profile import MethodProfile

PULL_RATE = 0.1
"""In the unit `step`, the pull works as at this learning rate. The default then equals the authors' for CIFAR-10."""


class PerAda(PenalisedTraining):
    """Each owner trains a personal adapter near the shared one; a worker distils the merged model.

    The personal adapter v has pull * ||v - w||^2 added to its loss, for the incoming adapter w, and is never shared.
    The owner sends the update of a second adapter, trained from w as in `fedavg`. In the first `distilled` versions a
    worker then trains the merged model towards the mean logits of the owners' models on unlabelled public images
    (`public`). It keeps the result only if that agrees better with those logits on public images that were held back.
    """

    when = (
        "Each owner has many images per class and wants its own model. Distillation helps only a non-linear adapter; "
        "without public images, set `distilled: 0`. Try `quorate run distillation --set method=perada`."
    )
    costs = (
        "Owners train twice, and each keeps an adapter as private state. In each of the first `distilled` versions a "
        "worker reads the round's updates and takes `steps` steps of distillation, and the next version waits for it. "
        "The public images are encoded once."
    )
    sends = (
        "Up: as many bytes as `fedavg`. The personal adapter is never aggregated; in a simulation it is in the object "
        "store, and at a site it stays there. Down: the shared adapter, and to the worker that distils the updates too."
    )
    paper = (
        "Xie et al., PerAda: Parameter-Efficient Federated Learning Personalization with Generalization Guarantees, "
        "arXiv 2302.06637"
    )
    deviations = (
        "owners train an adapter on frozen CLIP features, without batch normalisation or dropout",
        "only the linear head and the gate on standardised features train with SGD; other adapters take AdamW",
        "the distilled model is kept if it agrees better with the teachers on a fifth of the public images; the "
        "released code uses a labelled validation set at the server",
        "the pull has no factor 1/2, like the released code",
        "in the unit `step`, the pull has the weight 0.1 pull / lr, and is applied after each step",
        "the latest model of a slow owner stays in the mean and among the teachers, which all have equal weight",
        "a slow owner's short task takes a part of the steps of both adapters",
        "with privacy, the personal adapter gets no noise, so sites keep its scores",
    )
    profile = MethodProfile(
        standardised_params={"adapter": "gate", "penalty_unit": "step"},  # linear heads leave nothing to distil
        distilling_params={"steps": 20, "teach_lr": 1e-4},  # longer steps undo what a gate has learned
        fewest_public_images=5,  # it holds back a fifth
        has_personal_models=True,
    )
    traits = Traits(needs_public=True, sees_each=True, standardised=True, noisy_steps=True)
    strengths = ("pull",)
    is_cautious = True

    class Params(Penalised, Teaching):
        """The adapter, how a client trains it, and how a worker distils.

        pull: how strongly the personal adapter is pulled towards the shared one, usually 0.01 to 1. In the unit
        `step`, each step ends by dividing their distance by 1 + pull / 5. distilled: how many versions are
        distilled, from the first on.
        """

        pull: NonNegativeFloat = 0.1
        distilled: NonNegativeInt = 30
        weight: Literal["images", "uniform"] = "uniform"

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.params: PerAda.Params = params
        if not params.distilled:
            self.traits = replace(self.traits, needs_public=False)

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Also of the distillation."""
        yield from super().param_warnings(experiment)
        yield from self.params.teaching_warnings(self.params.distilled, [self.params], experiment)

    def train(self, client: Client) -> Update:
        """Train the client's personal adapter, and then the incoming one, whose update is sent."""
        own = self.personal(client.setting, client.group, client.incoming, client.private)
        incoming = [client.incoming[name] for name, _ in own.named_parameters()]
        unit = self.penalty_unit(client.setting)
        pull = Proximal(incoming, 2 * self.params.pull * (PULL_RATE if unit == "step" else 1), unit)
        recipe = self.recipe_for(client.setting)
        cautious = self.cautious_recipe(client.setting)
        loss = fit(own, client.train, cautious, client.generator("personal"), pull, steps=client.steps)
        sent = local_update(client, self.restore(client.setting, client.group, client.incoming), recipe)
        metrics = sent.metrics | ({"personal_loss": loss} if math.isfinite(loss) and not client.noise else {})
        return replace(sent, metrics=metrics, private=cloned(own.state_dict()))

    def personal(self, setting: Setting, group: str, incoming: Tensors, private: Tensors) -> nn.Module:
        """The client's personal adapter; the shared one for clients without private state, such as held-out owners."""
        return self.restore(setting, group, private or incoming)

    def refines(self, version: int) -> bool:
        """Only the first `distilled` versions."""
        return version <= self.params.distilled

    def refine(self, merged: Merged) -> Tensors:
        """Distil the merged model, and return the best student; the merged model if none agrees better."""
        student, *teachers = (
            self.restore(merged.setting, merged.group, tensors) for tensors in (merged.model, *merged.members)
        )
        return best_student(merged, student, teachers, self.params)
