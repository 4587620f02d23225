"""User-centric aggregation: every client gets its own mean of all clients' models, by how much their data resemble."""

import math
from collections.abc import Mapping
from dataclasses import replace
from statistics import fmean
from typing import Literal

import structlog
import torch
from pydantic import Field, PositiveInt
from torch import nn

from quorate.compute.tensors import Tensors, below, flatten, norm, unflatten
from quorate.learning.method import Client, Collector, Examples, State, Traits, Update
from quorate.learning.methods._clustering import by_silhouette, named
from quorate.learning.methods._local import LocalTraining, Training
from quorate.learning.orchestrator_plugins import Aggregator, Fold
from quorate.learning.privacy.noisy_gradient import NoisyGradient
from quorate.learning.privacy.task_noise import Noise
from quorate.learning.training import NOISY_DISTANCE, BatchLoss, Recipe, batches, image_loss, make_update, one_thread
from quorate.schemas.messages import ALL, VISITORS
from quorate.schemas.method_profile import MethodProfile

log = structlog.get_logger()

STREAM, NOISE = "stream-{}", "noise"
"""The name of a group, and the tensor of an update that holds sigma."""
PROBED, TRAINED, MIXING = "probed/", "trained/", "mixing"
"""Server tensors. `probed/<client>`: its gradient, sigma and number of images. `trained/<client>`: its last model, and
the discount of that. `mixing`: W, with a row and a column for each probed client, sorted by name."""


class UserCentric(LocalTraining):
    """Each owner gets a weighted mean of all owners' models, with more weight on those with similar data.

    In its first task an owner only computes the gradient g_i of the first model on all its images, and its noise
    sigma_i over random parts of them. Owner j then counts n_j exp(-|g_i - g_j|^2 / (2 sigma_i sigma_j)) for owner i,
    where n_j is its number of images. These weights change only when an owner joins. With `streams`, owners whose
    weights are similar share a model (a stream), so that the server sends fewer different ones.
    """

    when = (
        "Owners' images or labels contradict each other, and you do not know whose are alike. Unlike in `licfl`, an "
        "owner also learns from those that resemble it only in part. Try `quorate run starter --set "
        "method=user_centric`."
    )
    costs = (
        "Owners: two passes over their images, and then no more than `fedavg`. Each version updates one stream, so a "
        "round of all owners takes as many versions as there are streams. The orchestrator keeps a gradient and a "
        "model for each owner, and stores them with every version."
    )
    sends = "Up: as many bytes as `fedavg`. Down: only the model of the owner's stream."
    paper = (
        "Mestoukirdi et al., User-Centric Federated Learning: Trading off Wireless Resources for Personalization, "
        "arXiv 2304.12930"
    )
    deviations = (
        "owners train an adapter on a frozen CLIP instead of a whole network, unless the adapter is `tower`",
        "adapters other than the linear head are trained with AdamW instead of SGD",
        "each stream has its own rounds, and mixes the latest model of each owner; those of other streams may be a "
        "round older, and a slow owner's several rounds",
        "a late model counts at the discount of `rounds.staleness` until its owner sends another one",
        "the weights and streams are first found among the owners that answer in time, and anew when another one "
        "does; a new stream starts from the mix of the latest models",
        "owners do not share streams by default; at most 20 are tried, and owners with equal weights share one",
        "with privacy, sigma comes from two noisy gradients on all images, and not from random parts",
    )
    profile = MethodProfile(variants_param="streams", averages_for_visitors=True)
    traits = Traits(
        aggregates=False, sees_each=True, stand_ins=True, groups=True, means=("",), standardised=True, noisy_steps=True
    )

    class Params(Training):
        """The adapter, how an owner trains it, and how the server mixes.

        divisor: sigma is measured on parts with 1 / divisor of an owner's images; near 1 owners listen to themselves,
        at 10 to everybody. streams: how many different models there are; `each` gives every owner its own, and `auto`
        chooses by the silhouette, which may put owners together that contradict each other.
        """

        divisor: float = Field(default=2.5, gt=1)
        streams: PositiveInt | Literal["auto", "each"] = "each"

    params: Params

    def form(self, model: Tensors) -> Tensors:
        """The model's tensors and sigma, which is 0 in all updates but the first."""
        return model | {NOISE: torch.empty((), device="meta")}

    # --- the client

    def train(self, client: Client) -> Update:
        """In the group `all` the gradient and its noise; in a stream, local training."""
        update = self._probe(client) if client.group == ALL else super().train(client)
        return replace(update, tensors={NOISE: torch.zeros((), device=client.train.x.device), **update.tensors})

    @one_thread()
    def _probe(self, client: Client) -> Update:
        """g and sigma, both times the learning rate: as large as an update, so that every codec suits them."""
        recipe = self.recipe_for(client.setting)
        module = self.restore(client.setting, client.group, client.incoming)
        if client.noise:
            whole, sigma = self._noisy_gradient(module, client.train, client.noise)
        else:
            whole, sigma = self._exact_gradient(module, client, recipe)
        sent = make_update(client, recipe, whole, loss=math.nan, validation=math.nan)
        return replace(sent, tensors=sent.tensors | {NOISE: torch.tensor(sigma, device=client.train.x.device)})

    def _exact_gradient(self, module: nn.Module, client: Client, recipe: Recipe) -> tuple[Tensors, float]:
        batch_loss = BatchLoss(module, recipe, None)
        count = len(client.train)

        def gradient(chosen: torch.Tensor) -> Tensors:
            batch_loss.zero_grad()
            batch_loss.backward(client.train.x[chosen], client.train.y[chosen])
            return _gradient_of(module, recipe.lr)

        part = recipe.model_copy(update={"batch": max(1, int(count / self.params.divisor)), "smallest": 1})
        whole = gradient(torch.arange(count))
        parts = [gradient(b) for b in batches(count, part, client.generator("parts")) if len(b) == part.batch]
        away = [norm({k: own[k] - g for k, g in whole.items()}) for own in parts]
        return whole, math.sqrt(fmean(a * a for a in away)) if count > 1 else norm(whole)

    def _noisy_gradient(self, module: nn.Module, examples: Examples, noise: Noise) -> tuple[Tensors, float]:
        """Half the difference of two draws is as large as the noise in their mean. A part would be further away."""
        gradient = NoisyGradient(module, examples.x, examples.y, image_loss, noise)
        lr = NOISY_DISTANCE / (noise.clip * gradient.gain**2)  # the same for all owners, whose gradients are compared
        share = noise.left / 2
        draws = list[Tensors]()
        for _ in range(2):
            gradient.backward(share)
            draws.append(_gradient_of(module, lr))
        whole = {name: (t + draws[1][name]) / 2 for name, t in draws[0].items()}
        away = norm({name: t - whole[name] for name, t in draws[0].items()})
        return whole, away * math.sqrt(self.params.divisor - 1)

    # --- the server

    def fold(self, aggregator: Aggregator, state: State, group: str) -> Fold:
        """Keep each update by itself."""
        return Separate()

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Weigh and place the clients that were probed; mix the models anew for each stream that has trained."""
        state = State(dict(state.tensors), dict(state.server), dict(state.assignment))
        if ALL in folded:
            state = self._placed(state, folded[ALL])
        for stream in sorted(folded.keys() - {ALL}):
            model = flatten(state.tensors[stream])
            for client, sent in folded[stream].items():
                state.server[TRAINED + client] = torch.cat([model + sent[:-3], sent[-1:]]).float()
            row = stream_weights(state)[stream]
            state.tensors[stream] = mixed(state, row)
        images = {client: float(state.server[PROBED + client][-1]) for client in sorted(below(PROBED, state.server))}
        state.tensors[VISITORS] = mixed(state, images)
        return state

    def _placed(self, state: State, probes: Tensors) -> State:
        """Compute the weights with these clients, and find the streams anew. A stream that remains keeps its model."""
        server = {PROBED + client: sent[:-1].float() for client, sent in probes.items()} | state.server
        clients = sorted(below(PROBED, server))
        weights = mixing(torch.stack([server[PROBED + client] for client in clients]))
        asked = len(clients) if self.params.streams == "each" else self.params.streams
        labels = by_silhouette(weights, None if asked == "auto" else asked)
        streams, kept = named(dict(zip(clients, labels, strict=True)), state, STREAM)
        log.info("streams found", clients=len(clients), streams=len(set(labels)))
        placed = State({ALL: state.tensors[ALL]}, server | kept | {MIXING: weights.float()}, streams)
        for stream, row in stream_weights(placed).items():
            placed.tensors[stream] = state.tensors[stream] if stream in state.tensors else _first_model(placed, row)
        return placed


def _first_model(state: State, weights: Mapping[str, float]) -> Tensors:
    """That of a new stream. Clients that have not trained count with the first model, so others' cannot take over."""
    start = state.tensors[ALL]
    trained = sum(weight for client, weight in weights.items() if TRAINED + client in state.server)
    return {name: start[name].lerp(t, trained) for name, t in mixed(state, weights).items()}


def _gradient_of(module: nn.Module, lr: float) -> Tensors:
    gradients = {name: p.grad for name, p in module.named_parameters()}
    return {k: torch.zeros_like(t) if (g := gradients[k]) is None else lr * g for k, t in module.state_dict().items()}


class Separate(Collector):
    """Keeps updates apart: for each client one vector with its numbers, sigma, weight and discount."""

    def add(self, client: str, update: Tensors, weight: float, discount: float) -> None:
        """Keep an update; of two by one client the later one."""
        own = {k: t for k, t in update.items() if k != NOISE}
        self.found[client] = torch.cat([flatten(own), torch.tensor([float(update[NOISE]), weight, discount])])


def mixing(probes: torch.Tensor) -> torch.Tensor:
    """W: for each client (row) the weight of every client, float64 (K, K); rows sum to 1.

    probes: a row for each client with its gradient g, sigma and number of images n. w_ij is proportional to n_j
    exp(-|g_i - g_j|^2 / (2 sigma_i sigma_j)).
    """
    gradients, sigma, images = probes[:, :-2].double(), probes[:, -2].double().abs(), probes[:, -1].double()
    square = torch.cdist(gradients, gradients, compute_mode="donot_use_mm_for_euclid_dist").square()
    scale = (2 * torch.outer(sigma, sigma)).clamp(min=torch.finfo(torch.float64).tiny)
    return torch.softmax(images.log() - square / scale, dim=1)


def stream_weights(state: State) -> dict[str, dict[str, float]]:
    """For each stream the weight of every client: the mean of its members' rows of W."""
    clients, weights = sorted(below(PROBED, state.server)), state.server[MIXING].double()
    members: dict[str, list[int]] = {}
    for n, client in enumerate(clients):
        members.setdefault(state.assignment[client], []).append(n)
    return {s: dict(zip(clients, weights[own].mean(0).tolist(), strict=True)) for s, own in members.items()}


def mixed(state: State, weights: Mapping[str, float]) -> Tensors:
    """The weighted mean of the clients' last models, of those that have sent one; the first model if nobody has."""
    start = state.tensors[ALL]
    rows = {client: t for client in weights if (t := state.server.get(TRAINED + client)) is not None}
    if not rows:
        return start
    models = torch.stack([t.double() for t in rows.values()])
    own = torch.tensor([weights[client] for client in rows], dtype=torch.float64) * models[:, -1]
    if not own.sum() > 0:
        own = models[:, -1]  # every client that this one listens to is still training
    flat = (own / own.sum()) @ models[:, :-1]
    return unflatten(flat.float(), start)
