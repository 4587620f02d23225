"""ZooPFL: clients adapt the inputs and the outputs of a model that they can only query."""

import math
from collections.abc import Callable, Iterator, Mapping
from dataclasses import replace
from itertools import chain
from typing import Annotated, Literal, cast

import torch
from pydantic import Field, NonNegativeInt, PositiveFloat, PositiveInt
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.data.encoding.lazy_images import in_batches
from quorate.learning.conditioning import caution
from quorate.learning.local_steps import Batches
from quorate.learning.method import Client, Examples, Method, State, Traits, Update
from quorate.learning.methods._black_box import BUILT_IN, Querying, black_box
from quorate.learning.setting import Setting
from quorate.learning.training import AutoSteps, Recipe, accuracy, batches, fit, make_update, one_thread
from quorate.learning.unused_params import is_changed, unused
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile

SIDE = 16
"""The auto-encoder sees images with so many pixels a side."""

MAP_STEP = 0.3
"""The learning rate of the output map with `auto_steps`, for whitened SGD."""

Losses = Callable[[torch.Tensor], torch.Tensor]
"""P codes for each of B inputs (P, B, d) -> their losses (P, B)."""


class ZooPFL(Method):
    """Owners change the inputs of a black-box model without its gradients, and map its scores to their own.

    In the first versions owners train a shared auto-encoder, whose decoder is then frozen. After that, an input is
    encoded, joined with the owner's private embedding, decoded and sent to the black box. Differences of the loss
    estimate the gradient for this short code, which trains the shared encoder and the embedding. A private linear map
    of the scores learns with ordinary gradients. You can also use your own model (docs/methods/zoopfl.md).
    """

    when = (
        "The model can only be queried, such as a service. Try `epochs: 0` first: it trains only the output map, with "
        "far fewer queries. That map can unlearn classes that an owner has no training images of; `map_epochs: 0` "
        "prevents this."
    )
    costs = (
        "Queries for each training image and epoch: 2 (`latent` + `embedding`) with `coordinates`, `directions` + 1 "
        "with `random`. The output map and the validation take one more for each image."
    )
    sends = (
        "Up: the encoder. Down: the encoder and its frozen copy. A black box at a URL gets the owners' images, so a "
        "site must list it under `endpoints`."
    )
    paper = "Lu et al., ZooPFL: Exploring Black-box Foundation Models for Personalized FL, arXiv 2310.05143"
    deviations = (
        "with `auto_steps` an owner with few images of many classes takes shorter steps and offsets its class counts",
        "the stages and what is shared have not been checked against the full paper; the estimators "
        "follow ZO-AE-DS (Zhang et al., ICLR 2022), and the defaults are ours",
        "the auto-encoder is linear with tied weights, and sees images at 16 x 16 pixels",
        "what the auto-encoder cannot reconstruct is added to its output, unless `keep_detail` is false",
        "by default the black box is only CLIP's last step, on cached features; `black_box: clip` is the whole model",
        "while the auto-encoder is trained, the embedding is the mean code of a batch; afterwards it starts from 0",
        "that stage does not wait for a slow or late owner, and its updates do not count afterwards; such an owner "
        "begins with the embedding 0 and the identity as its output map, like all others",
        "the latest encoder of a slow owner stays in the mean; its short task takes a part of the zeroth-order steps, "
        "but trains the output map on all images",
    )
    profile = MethodProfile(
        standardised_params={"lr": 1e-3, "epochs": 3, "estimator": "random"},
        model_params=("latent", "embedding", "keep_detail", "black_box"),
        training_only=("pretrained",),
        needs_text=True,
        asks_black_box=True,
        has_personal_models=True,
    )
    traits = Traits(stand_ins=True, standardised=True)
    against_noise = "learns through each owner's exact embedding and output map, which couple its patients"

    class Params(Querying, AutoSteps):
        """The black box, the auto-encoder, and the three stages of training.

        latent: the length of an input's code. embedding: the length of an owner's private embedding. keep_detail: add
        what the auto-encoder loses to its output. pretrain_versions: versions that only train the auto-encoder.
        pretrain_epochs: its epochs per task. pretrain_lr: its learning rate. estimator: `coordinates` takes a central
        difference for each number of the code, `random` a forward difference along random directions. directions: the
        number of random directions. mu: the step of the finite differences. epochs: zeroth-order epochs per task. lr:
        the encoder's learning rate. embedding_lr: the embedding's learning rate. map_epochs: epochs of the output map
        per task. map_lr: its learning rate. batch: images per step.
        """

        latent: Annotated[int, Field(ge=1, le=1024)] = 32
        embedding: Annotated[int, Field(ge=0, le=1024)] = 8
        keep_detail: bool = True
        pretrain_versions: NonNegativeInt = 3
        pretrain_epochs: PositiveInt = 10
        pretrain_lr: PositiveFloat = 1e-2
        estimator: Literal["coordinates", "random"] = "coordinates"
        directions: Annotated[int, Field(ge=1, le=4096)] = 16
        mu: PositiveFloat = 5e-3
        epochs: NonNegativeInt = 1
        lr: PositiveFloat = 3e-4
        embedding_lr: PositiveFloat = 3e-2
        map_epochs: NonNegativeInt = 1
        map_lr: PositiveFloat = 1e-3
        batch: PositiveInt = 32

        def names_steps(self) -> bool:
            """Whether the experiment names a learning rate of the last two stages."""
            return not self.model_fields_set.isdisjoint({"lr", "embedding_lr", "map_lr"})

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.params: ZooPFL.Params = params
        self.traits = replace(self.traits, cached=params.black_box == "readout")
        self.needs_consent = () if params.black_box in BUILT_IN else (params.black_box,)

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of the stages that do not run, and of what the black box and the estimator do not use."""
        p = self.params
        if 0 < experiment.rounds.versions <= p.pretrain_versions:
            yield "pretrain_versions takes all versions, so the classifier learns nothing (raise rounds.versions)"
        if not p.pretrain_versions:
            yield from unused(p, "pretrain_epochs", "pretrain_lr", because="pretrain_versions is 0")
        if not p.epochs:
            yield from unused(p, "estimator", "directions", "mu", because="epochs is 0")
        elif p.estimator != "random":
            yield from unused(p, "directions", because="only estimator: random draws them")
        if not p.epochs and p.keep_detail:
            names = ("latent", "embedding", "pretrain_epochs", "pretrain_lr")
            yield from unused(p, *names, because="epochs is 0, so the inputs stay as they are")
        if p.map_epochs and p.auto_steps:
            yield from unused(p, "map_lr", because="auto_steps chooses it (leave auto_steps out)")
        for rate, is_used in (("lr", p.epochs), ("embedding_lr", p.epochs and p.embedding), ("map_lr", p.map_epochs)):
            if is_changed(p, rate) and not is_used:
                yield f"{rate} only switches auto_steps off, because its part is not trained (leave it out)"
        if "://" not in p.black_box:
            yield from unused(p, "timeout_s", "retries", because="black_box is not a URL")

    @property
    def preparing_rounds(self) -> int:
        """Those of the auto-encoder."""
        return self.params.pretrain_versions

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The shared model around the black box."""
        return Surgery(setting, self.params, generator)

    def form(self, model: Tensors) -> Tensors:
        """Only the encoder is sent."""
        return {name: t for name, t in model.items() if name.startswith("encoder.")}

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Average the encoders. The frozen copy follows them until the auto-encoder is trained."""
        merged = super().merge(state, folded, server_lr)
        model = merged.tensors[ALL]
        if not self._pretrains(model):
            return merged
        frozen = {name.replace("encoder.", "frozen."): t.clone() for name, t in self.form(model).items()}
        return replace(merged, tensors={ALL: model | frozen | {"pretrained": model["pretrained"] + 1}})

    def personal(self, setting: Setting, group: str, incoming: Tensors, private: Tensors) -> "Personal":
        """The shared model with the client's embedding and output map."""
        own = Own(self.params.embedding, len(setting.classes)).to(setting.texts.device)
        if private:
            own.load_state_dict(private)
        return Personal(cast(Surgery, self.restore(setting, group, incoming)), own)

    @one_thread()
    def train(self, client: Client) -> Update:
        """Train the auto-encoder, or later the encoder, the embedding and the output map. Reports its `queries`."""
        model = self.personal(client.setting, client.group, client.incoming, client.private)
        validation = accuracy(model, client.val)
        if self._pretrains(client.incoming):
            loss, metrics = math.nan, {"reconstruction": self._pretrain(model.shared, client)}
        else:
            with client.steps.stretching(model):
                self._train_inputs(model, client)
            loss, metrics = self._train_outputs(model, client), {}
        changed = {name: t - client.incoming[name] for name, t in self.form(model.shared.state_dict()).items()}
        update = make_update(client, Recipe(), changed, loss=loss, validation=validation)
        metrics |= update.metrics | {"queries": float(model.queries)}
        return replace(update, metrics=metrics, private=dict(model.own.state_dict()))

    @torch.no_grad()
    def gradient(self, model: "Personal", batch: Examples, code: torch.Tensor, draw: torch.Generator) -> torch.Tensor:
        """An estimate of the gradient of each input's loss for its code: (B, d)."""
        p, detail = self.params, model.shared.detail(batch.x)

        def losses(codes: torch.Tensor) -> torch.Tensor:
            parts = torch.split(codes, max(1, p.query_batch // len(batch)))  # few decoded images at a time
            scores = torch.cat([model.shared.query(model.shared.decode(c, detail).flatten(0, 1)) for c in parts])
            each = functional.cross_entropy(model.own(scores), batch.y.repeat(len(codes)), reduction="none")
            return each.reshape(len(codes), -1)

        if p.estimator == "coordinates":
            return coordinate_gradient(losses, code, p.mu)
        return random_gradient(losses, code, p.mu, p.directions, draw)

    def _pretrains(self, model: Tensors) -> bool:
        return float(model["pretrained"]) < self.params.pretrain_versions

    def _batches(self, client: Client, epochs: int) -> Iterator[torch.Tensor]:
        """Those of so many epochs, or the portion of a short task."""

        def draw(order: torch.Generator) -> Iterator[Batches]:
            return (list(batches(len(client.train), Recipe(batch=self.params.batch), order)) for _ in range(epochs))

        return chain.from_iterable(client.steps.choose(draw, client.generator("batches")))

    def _pretrain(self, shared: "Surgery", client: Client) -> float:
        rows = torch.cat([as_rows(x) for x in in_batches(client.train.x)])
        optimiser = Recipe(lr=self.params.pretrain_lr).optimise(shared.encoder.parameters())
        for chosen in self._batches(client, self.params.pretrain_epochs):
            optimiser.zero_grad()
            torch.autograd.backward(shared.encoder.error(rows[chosen]))
            optimiser.step()
        return float(shared.encoder.error(rows).detach())

    def _train_inputs(self, model: "Personal", client: Client) -> None:
        p, draw = self.params, client.generator("directions")
        share = caution(client.train.y) if p.is_automatic(client.setting.experiment) else 1.0
        encoder = Recipe(lr=share * p.lr).optimise(model.shared.encoder.parameters())
        embedding = Recipe(lr=share * p.embedding_lr).optimise([model.own.embedding])
        for chosen in self._batches(client, p.epochs):
            batch = Examples(client.train.x[chosen], client.train.y[chosen])
            code = model.shared.encoder(as_rows(batch.x), model.own.embedding)
            model.zero_grad()
            code.backward(self.gradient(model, batch, code.detach(), draw) / len(batch))  # the chain rule
            encoder.step()
            embedding.step()

    def _train_outputs(self, model: "Personal", client: Client) -> float:
        p = self.params
        with torch.no_grad():
            scores = torch.cat([model.shared(x, model.own.embedding) for x in in_batches(client.train.x)])
        if not p.map_epochs:
            return float(functional.cross_entropy(scores, client.train.y))
        recipe = Recipe(lr=p.map_lr, epochs=p.map_epochs, batch=p.batch)
        if p.is_automatic(client.setting.experiment):
            recipe = recipe.conditioned(optimiser="sgd", lr=MAP_STEP)
        return fit(model.own, Examples(scores, client.train.y), recipe, client.generator("map"))


def coordinate_gradient(losses: Losses, code: torch.Tensor, mu: float) -> torch.Tensor:
    """G_j = (l(v + mu u_j) - l(v - mu u_j)) / (2 mu) for each unit vector u_j and each row v of the code (B, d)."""
    steps = mu * torch.eye(code.shape[1]).to(code)[:, None]
    return ((losses(code + steps) - losses(code - steps)) / (2 * mu)).T


def random_gradient(losses: Losses, code: torch.Tensor, mu: float, count: int, draw: torch.Generator) -> torch.Tensor:
    """G = d mean_k (l(v + mu u_k) - l(v)) / mu u_k, with `count` directions u_k from the unit sphere for each row."""
    directions = functional.normalize(torch.randn(count, *code.shape, generator=draw), dim=2).to(code)
    slopes = (losses(code + mu * directions) - losses(code[None])) / mu
    return code.shape[1] * (slopes[:, :, None] * directions).mean(dim=0)


def as_rows(x: torch.Tensor) -> torch.Tensor:
    """Features (B, D) or images (B, 3, H, W) as the auto-encoder sees them: rows of a length near 1."""
    if x.dim() == 2:
        return functional.normalize(x, dim=1)
    return functional.adaptive_avg_pool2d(x, SIDE).flatten(1) / math.sqrt(3 * SIDE**2)


class AutoEncoder(nn.Module):
    """code = [W_z (row - centre); embedding], and row = centre + W^T code. W_z: the first `latent` rows of W."""

    def __init__(self, weight: torch.Tensor, latent: int) -> None:
        super().__init__()
        self.weight, self.centre = nn.Parameter(weight.clone()), nn.Parameter(torch.zeros(weight.shape[1]))
        self.latent = latent

    def forward(self, rows: torch.Tensor, embedding: torch.Tensor | None = None) -> torch.Tensor:
        """The codes of rows: (B, width) -> (B, d). No embedding is one of zeros."""
        own = torch.zeros_like(self.weight[self.latent :, 0]) if embedding is None else embedding
        return torch.cat([(rows - self.centre) @ self.weight[: self.latent].T, own.expand(rows.shape[0], -1)], dim=1)

    def decode(self, code: torch.Tensor) -> torch.Tensor:
        """(..., d) -> (..., width)."""
        return self.centre + code @ self.weight

    def error(self, rows: torch.Tensor) -> torch.Tensor:
        """The mean squared distance between one client's rows and their reconstructions."""
        embedding = self.weight[self.latent :] @ (rows.mean(dim=0) - self.centre)
        return (self.decode(self(rows, embedding)) - rows).square().sum(dim=1).mean()


class Surgery(nn.Module):
    """Encodes, decodes and queries. frozen: the trained auto-encoder. pretrained: the versions of its training."""

    def __init__(self, setting: Setting, p: ZooPFL.Params, generator: torch.Generator) -> None:
        super().__init__()
        width = setting.dim if p.black_box == "readout" else 3 * SIDE**2
        weight = torch.randn(p.latent + p.embedding, width, generator=generator) / math.sqrt(width)
        self.encoder, self.frozen = AutoEncoder(weight, p.latent), AutoEncoder(weight, p.latent).requires_grad_(False)
        self.register_buffer("pretrained", torch.zeros(()))
        self.box, self.keep_detail = black_box(p, setting), p.keep_detail
        self.query: Callable[[torch.Tensor], torch.Tensor] = self.box

    def detail(self, x: torch.Tensor) -> torch.Tensor:
        """What the frozen auto-encoder loses of the inputs, in their shape; zeros if that is not kept."""
        rows, nothing = as_rows(x), torch.zeros_like(x)
        if not self.keep_detail:
            return nothing
        return (rows if x.dim() == 2 else x) - self.decode(self.frozen(rows), nothing)

    def decode(self, code: torch.Tensor, detail: torch.Tensor) -> torch.Tensor:
        """Inputs for the black box from codes (..., B, d)."""
        rows = self.frozen.decode(code)
        if detail.dim() == 2:
            return rows + detail
        small = math.sqrt(3 * SIDE**2) * rows.reshape(-1, 3, SIDE, SIDE)
        images: torch.Tensor = functional.interpolate(small, detail.shape[2:], mode="bilinear")
        return images.reshape(*code.shape[:-1], *detail.shape[1:]) + detail

    def forward(self, x: torch.Tensor, embedding: torch.Tensor | None = None) -> torch.Tensor:
        """The scores of the black box for the changed inputs: (B, K)."""
        return self.query(self.decode(self.encoder(as_rows(x), embedding), self.detail(x)).detach())


class Own(nn.Module):
    """What a client keeps: its embedding, and a linear map of the scores that starts as the identity."""

    def __init__(self, embedding: int, classes: int) -> None:
        super().__init__()
        self.embedding = nn.Parameter(torch.zeros(embedding))
        self.weight, self.bias = nn.Parameter(torch.zeros(classes, classes)), nn.Parameter(torch.zeros(classes))

    def forward(self, scores: torch.Tensor) -> torch.Tensor:
        """(B, K) -> (B, K)."""
        return scores + functional.linear(self.rows(scores), self.weight, self.bias)

    def rows(self, scores: torch.Tensor) -> torch.Tensor:
        """The mean of a row says nothing about its class, so the weights do not see it."""
        return scores - scores.mean(dim=1, keepdim=True)

    def of_rows(self, rows: torch.Tensor, ones: torch.Tensor) -> torch.Tensor:
        """See `conditioning.LinearModel`."""
        return rows @ self.weight.T + ones * self.bias


class Personal(nn.Module):
    """The model of one client."""

    def __init__(self, shared: Surgery, own: Own) -> None:
        super().__init__()
        self.shared, self.own = shared, own

    @property
    def queries(self) -> int:
        """The inputs that the black box has got from this model."""
        return self.shared.box.queries

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features or images -> logits (B, K)."""
        logits: torch.Tensor = self.own(self.shared(x, self.own.embedding))
        return logits

    def settled(self) -> nn.Module:
        """The model for predictions and exports."""
        self.shared.query = self.shared.box.settled()
        return self
