"""FedMD: clients keep their own adapters and exchange only what these say about public images."""

import copy
from collections.abc import Iterator, Mapping
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Annotated

import torch
from pydantic import Field, NonNegativeInt, PositiveFloat, PositiveInt
from torch import nn
from torch.nn import functional

from quorate.compute.device import within_memory
from quorate.compute.tensors import Tensors, cloned
from quorate.data import packed_images
from quorate.learning.local_steps import Batches, LocalSteps
from quorate.learning.method import Client, Merged, Method, State, Traits, Update, first_generator
from quorate.learning.methods._adapters_of_clients import AdaptersOfClients, SeveralAdapters
from quorate.learning.optimiser import Adam
from quorate.learning.orchestrator_plugins import Aggregator, Fold
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.learning.training import TargetLoss, accuracy, fit, make_update
from quorate.learning.unused_params import under, unused
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.no_effect import NoEffect

KIND = "kind"
"""Private tensor: the position of the client's adapter among all."""


class FedMD(SeveralAdapters):
    """Owners never share an adapter. They learn from the mean of all owners' scores for public images.

    In each task an owner first trains towards the mean scores of the last round (digest), then on its own images
    (revisit), and sends its scores for new public images (`public`). A worker draws these anew for every round and
    sends them as features, so that no owner needs the public data set. If an adapter trains inside the image tower or
    on another backbone, the images are sent as pixels instead. While an owner is late, the images stay the same, so
    that its latest scores count in every mean.
    """

    when = (
        "Owners want their own models with different adapters, or may not send parameters, and there are public images "
        "of the same kind. Avoid it if each owner has few classes. Set `digest_epochs: 5`."
    )
    costs = "Owners train on `images` features more than in `local_only`, and keep their adapter as private state."
    sends = (
        "Up: a score for each of `images` public images and each class, and no parameters. Down: the features of two "
        "sets of public images and the mean scores of one."
    )
    paper = (
        "Li and Wang, FedMD: Heterogenous Federated Learning via Model Distillation, arXiv 1910.03581; in rounds of "
        "tasks: Chadha et al., arXiv 2402.07295"
    )
    deviations = (
        "owners train adapters of a frozen CLIP, which start from zero-shot instead of from a training on "
        "labelled public images",
        "an owner digests the scores of the last round in the task in which it sends its next ones",
        "the paper waits for all owners and draws new public images for every round; here a draw lasts while an owner "
        "is late, and the mean has that owner's latest scores for it",
        "an owner that joins late digests the newest scores before it first trains on its own images",
        "a slow owner's short task takes a part of the steps of digest and revisit, but scores all public images",
        "the shared model, with which held-out owners are evaluated, stays zero-shot",
        "with privacy, an owner's own adapter takes noisy steps too, because its scores leave the owner",
    )
    profile = MethodProfile(
        distilling_params={"digest_lr": 1e-4},
        has_personal_models=True,
        trains_shared=False,
        training_only=("drawn", "learnt", "scores", "round"),
    )
    traits = Traits(
        needs_public=True,
        lossy=False,
        aggregates=False,
        stand_ins=True,
        standardised=True,
        noisy_steps=True,
        noisy_state=True,
    )

    class Params(AdaptersOfClients):
        """The adapters, each with the parameters of `fedavg` and its `clients`, and what is exchanged.

        images: public images per round. first_epochs: epochs on an owner's own images in its first task. digest_epochs:
        epochs on the mean scores, with the mean absolute error; 0 means learning alone. digest_lr: Adam's learning rate
        for them. digest_batch: images per step. side: width and height of public images that are sent as pixels.
        """

        images: PositiveInt = 500
        side: Annotated[int, Field(ge=4, le=512)] = 64
        first_epochs: PositiveInt = 5
        digest_epochs: NonNegativeInt = 1
        digest_lr: PositiveFloat = 1e-3
        digest_batch: PositiveInt = 128

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.params: FedMD.Params = params
        self.only = ""
        for kind in self.kinds.values():
            kind.is_cautious = True
        self._variants = {name: self._for_adapter(name) for name in self.kinds}

    def _for_adapter(self, name: str) -> "FedMD":
        variant, kind = copy.copy(self), self.kinds[name]
        variant.only, variant.other_backbone = name, kind.other_backbone
        variant.traits = replace(self.traits, cached=kind.traits.cached)
        return variant

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of the exchange, and of the adapters' weights."""
        p = self.params
        if not p.digest_epochs:
            yield from unused(p, "images", "side", "digest_lr", "digest_batch", because="digest_epochs is 0")
        elif not self.traits.mixed:
            yield from unused(p, "side", because="the public images are sent as features")
        if p.digest_epochs and 0 < experiment.rounds.versions < 3:
            reason = "owners first get scores for version 3 (raise rounds.versions)"
            yield NoEffect(f"digest_epochs has no effect, because {reason}")
        for name, adapted in p.adapters.items():
            yield from under(f"adapters.{name}", unused(adapted, "weight", because="all scores count alike"))

    def variant(self, group: str, client: str = "") -> Method:
        """The method for the clients of `only` one adapter. The shared model is zero-shot on the run's backbone."""
        return self._variants[self.params.adapter_of(client)] if client else self

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """What is sent to the clients; as a model it is zero-shot."""
        p = self.params
        return Exchange(setting, p.images, (p.side, p.side) if self.traits.mixed else (setting.dim,))

    def init(self, setting: Setting) -> State:
        """Nothing to learn from yet. The assignment lets the run check the names of the clients."""
        if self.traits.mixed and setting.experiment.sites is None:  # a site needs only its own backbone
            for name in self.kinds:
                self.initial(setting, name)  # fails now if it would fail in the rounds
        return replace(super().init(setting), assignment=dict.fromkeys(self.params.by_client(), ALL))

    def form(self, model: Tensors) -> Tensors:
        """The scores, and the `round` of the images that they are for."""
        return {name: model[name] for name in ("scores", "round")}

    # --- the client

    def train(self, client: Client) -> Update:
        """Digest, revisit, and score the new public images."""
        name, incoming = self.params.adapter_of(client.name), client.incoming
        kind, own = self.kinds[name], self._own(client.setting, client.private, name)
        recipe = kind.cautious_recipe(client.setting)
        if self.params.digest_epochs and incoming["learnt"].any():
            learnt = self._inputs(client, "learnt")
            self.digest(own, learnt, incoming["scores"], client.generator("digest"), client.steps)
        epochs = recipe.epochs if client.private else max(recipe.epochs, self.params.first_epochs)
        revisit = recipe.model_copy(update={"epochs": epochs})
        loss = fit(own, client.train, revisit, client.generator("batches"), steps=client.steps, noise=client.noise)
        with torch.no_grad():
            drawn = self._inputs(client, "drawn")
            parts = (drawn,) if kind.traits.cached else torch.split(drawn, recipe.batch)
            scores = torch.cat([within_memory(own, x) for x in parts])
        sent = make_update(client, recipe, {}, loss=loss, validation=accuracy(own, client.val))
        private = {KIND: torch.full_like(incoming["round"], sorted(self.kinds).index(name))}
        private |= cloned(own.state_dict())
        return replace(sent, tensors={"scores": scores, "round": incoming["round"].clone()}, private=private)

    def _inputs(self, client: Client, name: str) -> torch.Tensor:
        """Public images in the form that the client's adapter takes."""
        sent, features = client.incoming[name], client.setting.features
        if not self.traits.mixed or features is None:
            return sent
        images = packed_images.unpack(sent, features.backbone)
        return (features.backbone.encode_images(images) if self.traits.cached else images).to(sent.device)

    def digest(
        self, model: nn.Module, x: torch.Tensor, scores: torch.Tensor, order: torch.Generator, steps: LocalSteps
    ) -> None:
        """Train the model towards the scores for these public images."""
        optimiser = Adam(model.parameters(), lr=self.params.digest_lr)
        batch_loss = TargetLoss(model, functional.l1_loss)
        for chosen in chain.from_iterable(steps.choose(partial(self._digest_epochs, len(x)), order)):
            optimiser.zero_grad()
            batch_loss.backward(x[chosen], scores[chosen])
            optimiser.step()

    def _digest_epochs(self, images: int, order: torch.Generator) -> Iterator[Batches]:
        for _ in range(self.params.digest_epochs):
            yield list(torch.split(torch.randperm(images, generator=order), self.params.digest_batch))

    def personal(self, setting: Setting, group: str, incoming: Tensors, private: Tensors) -> nn.Module:
        """The client's own adapter; zero-shot for clients that have not trained."""
        if not private:
            return self.restore(setting, group, incoming) if self.traits.cached else self._own(setting, {}, self.only)
        return self._own(setting, private, sorted(self.kinds)[int(private[KIND])])

    def _own(self, setting: Setting, private: Tensors, name: str) -> nn.Module:
        kind = self.kinds[name]
        if private:
            return kind.restore(setting, name, {key: t for key, t in private.items() if key != KIND})
        return kind.build(setting, name, first_generator(setting)).to(setting.texts.device)

    # --- the server

    def fold(self, aggregator: Aggregator, state: State, group: str) -> Fold:
        """The plain mean of the scores for the drawn images."""
        return MeanScores(state.tensors[group])

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """The clients may learn what they have scored."""
        model = state.tensors[ALL]
        learnt = {"learnt": model["drawn"], **folded[ALL]} if folded[ALL] else {}
        return replace(state, tensors={ALL: model | learnt})

    def refines(self, version: int) -> bool:
        """Every version may get new public images."""
        return True

    def refine(self, merged: Merged) -> Tensors:
        """Draw the public images of the next round. If there are too few, some are drawn several times.

        Beside a late owner the images stay, because new ones would be replaced before it has scored them.
        """
        if not len(merged.public) or (merged.has_late_members and merged.model["drawn"].any()):
            return merged.model
        order = torch.randperm(len(merged.public), generator=merged.generator("images"))
        chosen = order.repeat(-(-self.params.images // len(order)))[: self.params.images]
        drawn = merged.public[chosen]
        if self.traits.mixed:
            drawn = packed_images.pack([merged.files[i] for i in chosen.tolist()], self.params.side)
        return merged.model | {"drawn": drawn, "round": torch.tensor(merged.base + 1.0)}


class Exchange(nn.Module):
    """What clients get: public images, as features or pixels of the given shape, and mean scores.

    drawn (N, D): to be scored in this round. round: the version that first had them. learnt (N, D): those of the last
    round, with their mean scores (N, K); all 0 before there are any.
    """

    def __init__(self, setting: Setting, images: int, shape: tuple[int, ...]) -> None:
        super().__init__()
        for name, each in (("drawn", shape), ("learnt", shape), ("scores", (len(setting.classes),))):
            self.register_buffer(name, torch.zeros(images, *each))
        self.register_buffer("round", torch.zeros(()))
        self.readout = Cosine(setting.texts, setting.scale)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Zero-shot: (B, D) -> (B, K)."""
        return self.readout(x)


class MeanScores(Fold):
    """The mean of each client's latest scores for the images of the open round; empty if there are none."""

    def __init__(self, model: Tensors) -> None:
        self.round, self.drawn = float(model["round"]), bool(model["drawn"].any())
        self.scores: Tensors = {}

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Count the scores of one client, unless they are for other images."""
        if self.drawn and float(update["round"]) == self.round:
            self.scores[client] = update["scores"]

    def result(self) -> Tensors:
        """`scores`, or nothing."""
        if not self.scores:
            return {}
        return {"scores": torch.stack(list(self.scores.values())).double().mean(dim=0).float()}
