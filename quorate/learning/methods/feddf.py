"""FedDF: clients train different adapters, and each merged adapter learns from the ensemble of all clients."""

from collections.abc import Iterator
from dataclasses import replace
from typing import cast

import torch
from pydantic import NonNegativeInt
from torch import nn

from quorate.compute.tensors import Tensors, cloned
from quorate.data.encoding.lazy_images import LazyImages, in_batches, select
from quorate.learning.local import Fit, LocalMethod
from quorate.learning.method import Merged, Method, State, Traits
from quorate.learning.methods._adapters_of_clients import AdaptersOfClients, SeveralAdapters
from quorate.learning.methods._distillation import Teaching, best_student
from quorate.learning.setting import Setting
from quorate.schemas.experiment import Experiment
from quorate.schemas.method_profile import MethodProfile


class FedDF(SeveralAdapters, LocalMethod):
    """Owners with the same adapter are averaged as in `fedavg`; a worker then distils the mean from all owners.

    Each adapter has rounds of its own. Its mean is trained towards the mean logits of all owners' models, whatever
    their adapters, on unlabelled public images (`public`). The worker keeps the result only if that agrees better with
    those logits on public images that were held back.
    """

    when = (
        "Owners train different adapters, and there are unlabelled public images of the same kind. Distillation may "
        "not help, so also try `distilled: 0`."
    )
    costs = (
        "Owners: no more than `fedavg`. In each version a worker reads the last update of every owner and takes "
        "`steps` steps of distillation, and the next version of this adapter waits for it. Each version "
        "updates one adapter, so a round of all owners takes as many versions as there are adapters."
    )
    sends = (
        "Up: the owner's own adapter. Down: the same, and to the worker that distils the last update of every owner."
    )
    paper = (
        "Lin et al., Ensemble Distillation for Robust Model Fusion in Federated Learning, arXiv 2006.07242; for "
        "adapters side by side: Chadha et al., arXiv 2402.07295"
    )
    deviations = (
        "owners train adapters of a frozen CLIP instead of whole networks",
        "the adapters have rounds of their own, so owners with another adapter teach with their latest model, also if "
        "they are slow or dead",
        "the latest model of a slow owner stays in the mean and among the teachers of its own adapter",
        "the best student is the one that agrees best with the ensemble on held-back public images; the released code "
        "uses labelled validation images at the server",
        "only the linear head and the gate on standardised features train with SGD; other adapters take AdamW",
    )
    profile = MethodProfile(
        distilling_params={"steps": 20, "teach_lr": 1e-4},  # longer steps undo what a gate has learned
        fewest_public_images=5,  # it holds back a fifth
    )
    traits = Traits(needs_public=True, sees_each=True, groups=True, ensembles=True, standardised=True, noisy_steps=True)

    class Params(AdaptersOfClients, Teaching):
        """The adapters, each with the parameters of `fedavg` and its `clients`, and how a worker distils.

        Owners that no adapter names train the one called `all`, or else the first by name. distilled: how many
        versions are distilled, from the first on.
        """

        distilled: NonNegativeInt = 1000

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.params: FedDF.Params = params
        self.traits = replace(self.traits, needs_public=params.distilled > 0, standardised=len(self.kinds) == 1)
        for kind in self.kinds.values():
            kind.traits = replace(kind.traits, groups=True)

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of the distillation."""
        return self.params.teaching_warnings(self.params.distilled, [*self.params.adapters.values()], experiment)

    def variant(self, group: str, client: str = "") -> Method:
        """The adapter of this name, or else that of clients that are not named."""
        return self.kinds.get(group) or self.kinds[self.params.adapter_of("")]

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The adapter of this name."""
        return self.variant(group).build(setting, group, generator)

    def init(self, setting: Setting) -> State:
        """Each adapter, and whose it is."""
        tensors = {name: cloned(self.initial(setting, name).state_dict()) for name in self.kinds}
        return State(tensors, assignment=self.params.by_client())

    def local(self, setting: Setting, group: str, incoming: Tensors) -> Fit:
        """Train the client's adapter by its recipe."""
        return self.kinds[group].local(setting, group, incoming)

    def refines(self, version: int) -> bool:
        """Only the first `distilled` versions."""
        return version <= self.params.distilled

    def refine(self, merged: Merged) -> Tensors:
        """Distil the merged adapter from the models of all clients."""
        sent = {merged.group: merged.members, **merged.others}
        teachers = [model for group, models in sent.items() for model in self._on_public(merged, group, models)]
        (student,) = self._on_public(merged, merged.group, (merged.model,))
        numbered = replace(merged, public=torch.arange(len(merged.public)))
        return {k.removeprefix("model."): t for k, t in best_student(numbered, student, teachers, self.params).items()}

    def _on_public(self, merged: Merged, group: str, models: tuple[Tensors, ...]) -> list["OnPublic"]:
        kind = self.kinds[group]
        setting, x = merged.setting.with_backbone(kind.other_backbone), merged.public
        if setting.features and not kind.traits.cached:
            x = cast(torch.Tensor, LazyImages(merged.files, setting.features.backbone).to(x.device))
        elif setting.features and kind.other_backbone:
            x = setting.features.images(merged.files).features.to(x.device)
        return [OnPublic(kind.restore(setting, group, model), x) for model in models]


class OnPublic(nn.Module):
    """A model with the public images in the form that it takes: as pixels, or as features of its backbone."""

    def __init__(self, model: nn.Module, x: torch.Tensor) -> None:
        super().__init__()
        self.model, self.x = model, x

    def forward(self, chosen: torch.Tensor) -> torch.Tensor:
        """Numbers of public images (B,) -> logits (B, K)."""
        return torch.cat([self.model(x) for x in in_batches(select(self.x, chosen.to(self.x.device)))])
