"""pFedMac: a personal model for each client that is rewarded for correlation with the shared one."""

import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from itertools import chain, islice, repeat
from typing import Annotated, Literal

import torch
from pydantic import Field, NonNegativeFloat, NonNegativeInt, PositiveFloat, PositiveInt
from torch import nn

from quorate.compute.tensors import Tensors, cloned, norm
from quorate.learning.method import Client, Examples, Traits, Update, first_generator
from quorate.learning.methods._penalised import Penalised, PenalisedTraining
from quorate.learning.optimiser import Sgd
from quorate.learning.penalties import unit_length
from quorate.learning.privacy.noisy_gradient import NoisyGradient
from quorate.learning.privacy.task_noise import Noise
from quorate.learning.setting import Setting
from quorate.learning.training import (
    NOISY_DISTANCE,
    Recipe,
    accuracy,
    epoch,
    image_loss,
    kept_share,
    loss_by,
    make_update,
    one_thread,
)
from quorate.learning.unused_params import is_changed, unused
from quorate.schemas.errors import ConfigError
from quorate.schemas.experiment import Experiment
from quorate.schemas.method_profile import MethodProfile

GROWTH = 10.0
"""How many times as far from version 0 a task may end as the client's models were before."""

Backward = Callable[[], None]


class PFedMac(PenalisedTraining):
    """Each owner trains a personal model theta around its own copy w of the shared one, and sends how w has moved.

    Each task starts theta from the shared model, so that it does not learn the same few images by heart over the
    rounds. Theta has -lam <theta, w> + gamma phi(theta) added to its loss, where phi is a smooth L1 norm. After
    `inner_steps` on a batch, w moves by eta lam (theta - w); this is repeated `outer_steps` times. Both are measured
    from version 0, so that 0 is zero-shot. The personal model is never shared. A task whose model ends ten times as far
    from version 0 as before is given up, because the correlation term has no bound.
    """

    when = (
        "Each owner has few classes and wants its own model, but you also need a shared one. Try `quorate run starter "
        "--set method=pfedmac`."
    )
    costs = "`outer_steps` times `inner_steps` steps per update. Each owner keeps its model as private state."
    sends = (
        "Up: as many numbers as `fedavg`, of which all but the share `sent` are 0; codec `sparse` leaves these out. "
        "The personal model is never aggregated; at a site it stays there."
    )
    paper = (
        "Li et al., Personalized Federated Learning via Maximizing Correlation with Sparse and Hierarchical "
        "Extensions, arXiv 2107.05330"
    )
    deviations = (
        "the paper's parameters could not be read; with the usual ones of pFedMe (lam 15, eta 0.005) it diverges here",
        "models are measured from version 0 instead of from 0",
        "the sources do not say from where the personal model starts; here it is the shared model, in each task",
        "the smooth L1 norm makes numbers small, not 0; `sent` says which of them are left out",
        "the edge is the worker that trains the owners of one task; each of them sends the edge's model, so edges "
        "save no uploads",
        "with privacy, each inner step takes a noisy gradient on all images, because theta moves the shared model",
    )

    profile = MethodProfile(standardised_params={"penalty_unit": "weights"}, has_personal_models=True)
    traits = Traits(seeded=True, standardised=True, noisy_steps=True, noisy_state=True)
    strengths = ("lam", "gamma", "shrink")

    class Params(Penalised):
        """The adapter, and how an owner trains it with plain gradient steps.

        lr: the learning rate of a batch, shared by its inner steps. lam: the weight of the correlation with the shared
        model. gamma: the weight of the smooth L1 norm. rho: below it the norm is smooth; at least lr times gamma. eta:
        how far the shared model's copy moves to the personal model after each batch, as a share of lam. inner_steps:
        steps of the personal model per batch. outer_steps: batches per task. shrink: mu in mu/2 |theta|^2, which the
        paper leaves out; mu = lam gives pFedMe. sent: the share of the update's numbers that is sent, the largest ones.
        edge_rounds: how often the owners of one task train and are averaged before they send; 0 is no edge level.
        edge_step: how far the edge's model moves to that average, eta_2 lam_2.
        optimiser, betas, eps, weight_decay, epochs: not used.
        penalty_unit: with `step`, lam, gamma, rho and shrink work as at a learning rate of 0.01, whatever the real one
        is. With `weights`, their terms do next to nothing at the linear head's small learning rate, and the method is
        FedAvg with fine-tuning. Null takes `weights`, which can be more accurate, and warns.
        """

        lam: NonNegativeFloat = 1.0
        eta: PositiveFloat = 0.5
        gamma: NonNegativeFloat = 0.01
        rho: PositiveFloat = 1e-3
        shrink: NonNegativeFloat = 0.0
        inner_steps: PositiveInt = 5
        outer_steps: PositiveInt = 10
        sent: Annotated[float, Field(gt=0, le=1)] = 1.0
        edge_rounds: NonNegativeInt = 0
        edge_step: Annotated[float, Field(gt=0, le=1)] = 1.0
        weight: Literal["images", "uniform"] = "uniform"

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.params: PFedMac.Params = params
        if params.edge_rounds:
            self.rule_out_noise("mixes the owners of a task with `edge_rounds`")

    def takes_step_unit(self, experiment: Experiment) -> bool:
        """Never, because the correlation term can cost accuracy."""
        return False

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Also of the recipe, and of the parts that are switched off."""
        p = self.params
        yield from super().param_warnings(experiment)
        yield from unused(p, "epochs", because="pfedmac counts batches (set outer_steps)")
        yield from unused(p, "weight_decay", because="pfedmac has its own decay (set shrink)")
        if is_changed(p, "optimiser"):
            yield "optimiser only switches auto_steps off, because pfedmac always trains with SGD (leave it out)"
        if not p.lam:
            yield "lam is 0, so the shared model learns nothing (raise it)"
        if not p.gamma:
            yield from unused(p, "rho", because="gamma is 0")
        if not p.edge_rounds:
            yield from unused(p, "edge_step", because="edge_rounds is 0")

    def adam_steps(self, experiment: Experiment, images: int) -> int:
        """None, because it always trains with SGD."""
        return 0

    def recipe_for(self, setting: Setting) -> Recipe:
        """Always plain SGD."""
        return super().recipe_for(setting).model_copy(update={"optimiser": "sgd", "weight_decay": 0.0})

    def train(self, client: Client) -> Update:
        """Train the personal model, and send how the client's copy of the shared one has moved."""
        update = self._train(client, "batches")
        return replace(update, tensors=largest(update.tensors, self.params.sent))

    def train_many(self, clients: Sequence[Client]) -> Iterator[Update | Exception]:
        """Train the clients of one task one after the other, or as the clients of one edge."""
        yield from self._train_edge(clients) if self.params.edge_rounds else super().train_many(clients)

    def personal(self, setting: Setting, group: str, incoming: Tensors, private: Tensors) -> nn.Module:
        """The client's personal model; the shared one for clients without private state, such as held-out owners."""
        return self.restore(setting, group, private or incoming)

    @one_thread()
    def _train(self, client: Client, purpose: str) -> Update:
        setting = client.setting
        recipe, origin = self.recipe_for(setting), self.origin(setting, client.group)
        model = self.restore(setting, client.group, client.incoming)
        losses: list[torch.Tensor] = []
        if client.noise:
            lr, backwards = self._noisy_steps(model, client.train, recipe, client.noise)
        else:
            lr = kept_share(recipe, client.train) * recipe.lr / self.params.inner_steps
            backwards = self._batches(model, client, recipe, client.generator(purpose), losses.append)
        length = unit_length(self.penalty_unit(setting), recipe.lr)
        if (step := lr / length**2 * self.params.gamma) > self.params.rho:
            raise ConfigError(f"pfedmac: steps of lr x gamma = {step:.2g} jump over rho", hint="raise rho")
        before = max(distance(t, origin) for t in (client.incoming, client.private or client.incoming))
        model.train()
        copy = self.solve(model, client.incoming, origin, backwards, lr, length=length)
        model.eval()
        if client.private and distance(copy, origin) > GROWTH * before:
            raise ConfigError("pfedmac diverges: the model has grown tenfold in one task", hint="lower lam or eta")
        changed = {name: t - client.incoming[name] for name, t in copy.items()}
        loss = float(torch.stack(losses).mean()) if losses else math.nan
        shared = self.restore(setting, client.group, client.incoming)
        update = make_update(client, recipe, changed, loss=loss, validation=accuracy(shared, client.val))
        own = cloned(model.state_dict())
        density = self.density(own, origin, length=length)
        return replace(update, metrics=update.metrics | {"density": density}, private=own)

    def _batches(
        self, model: nn.Module, client: Client, recipe: Recipe, order: torch.Generator,
        on_loss: Callable[[torch.Tensor], None],
    ) -> Iterable[Backward]:  # fmt: skip
        batch_loss = loss_by(model, recipe, None)
        data = batch_loss.prepared(client.train)

        def on_batch(chosen: torch.Tensor) -> Backward:
            return lambda: on_loss(batch_loss.backward(data.x[chosen], data.y[chosen]))

        def outer_steps(generator: torch.Generator) -> list[list[torch.Tensor]]:
            epochs = chain.from_iterable(epoch(data, recipe, generator) for _ in repeat(None, self.params.outer_steps))
            return [list(islice(epochs, self.params.outer_steps))]

        (batches,) = client.steps.choose(outer_steps, order)
        return map(on_batch, batches)

    def _noisy_steps(
        self, model: nn.Module, examples: Examples, recipe: Recipe, noise: Noise
    ) -> tuple[float, Iterable[Backward]]:
        """The learning rate, and what `solve` takes in the place of batches."""
        p = self.params
        steps = p.inner_steps * p.outer_steps
        gradient = NoisyGradient(model, examples.x, examples.y, image_loss, noise)
        automatic = gradient.learning_rate(NOISY_DISTANCE / steps)
        lr = automatic if recipe.leaves_steps_to_noise else recipe.lr / p.inner_steps
        return lr, repeat(partial(gradient.backward, noise.left / steps))

    def solve(
        self, model: nn.Module, copy: Tensors, origin: Tensors, backwards: Iterable[Backward], lr: float,
        *, length: float = 1.0,
    ) -> Tensors:  # fmt: skip
        """Train theta, the parameters of the model, in place; returns w after the outer steps.

        copy: w at the start. backwards: each adds the gradient of f_i on one batch to theta; the first `outer_steps`
        are used. length: the distance that counts as 1 in the penalties.
        """
        p, theta = self.params, dict(model.named_parameters())
        optimiser = Sgd(theta.values(), lr=lr)
        for backward in islice(backwards, p.outer_steps):
            for _ in range(p.inner_steps):
                optimiser.zero_grad()
                backward()
                for name, slope in self.pull(theta, copy, origin, length=length).items():
                    theta[name].grad = slope if (g := theta[name].grad) is None else g + slope
                optimiser.step()
            copy = {name: w + p.eta * p.lam * (theta[name].detach() - w) for name, w in copy.items()}
        return copy

    @torch.no_grad()
    def pull(self, theta: Mapping[str, torch.Tensor], copy: Tensors, origin: Tensors, length: float = 1.0) -> Tensors:
        """The gradient of -lam <theta, w> + gamma phi_rho(theta) + mu/2 |theta|^2, all measured from the origin.

        phi_rho(z) = rho * sum log cosh(z / rho), whose gradient is tanh(z / rho).
        """
        p, slopes = self.params, dict[str, torch.Tensor]()
        for name, start in origin.items():
            own, shared = (theta[name] - start) / length, (copy[name] - start) / length
            slopes[name] = (p.gamma * torch.tanh(own / p.rho) - p.lam * shared + p.shrink * own) / length
        return slopes

    def origin(self, setting: Setting, group: str) -> Tensors:
        """The model of version 0, from which models are measured."""
        module = self.build(setting, group, first_generator(setting)).to(setting.texts.device)
        return {name: t.detach() for name, t in module.state_dict().items()}

    def density(self, model: Tensors, origin: Tensors, length: float = 1.0) -> float:
        """The share of numbers that are further than rho from version 0."""
        away = torch.cat([(model[name] - t).flatten() for name, t in origin.items()])
        return float((away.abs() > self.params.rho * length).float().mean())

    def _train_edge(self, clients: Sequence[Client]) -> Iterator[Update | Exception]:
        """Clients train around the edge's model, which moves to their mean, `edge_rounds` times. All send that model.

        A client that fails is left out from then on.
        """
        p, incoming = self.params, clients[0].incoming
        edge, found = incoming, dict[str, Update | Exception]()
        for turn in range(p.edge_rounds):
            moved: list[Tensors] = []
            for client in clients:
                last = found.get(client.name)
                if isinstance(last, Exception):
                    continue
                own = replace(client, incoming=edge, private=last.private if last else client.private)
                try:
                    found[client.name] = update = self._train(own, f"batches {turn}")
                    moved.append(update.tensors)
                except Exception as e:  # the other clients must still be trained
                    found[client.name] = e
            if moved:
                edge = {k: t + p.edge_step * torch.stack([m[k] for m in moved]).mean(dim=0) for k, t in edge.items()}
        sent = largest({name: t - incoming[name] for name, t in edge.items()}, p.sent)
        for client in clients:
            last = found[client.name]
            yield replace(last, tensors=sent) if isinstance(last, Update) else last


def distance(model: Tensors, origin: Tensors) -> float:
    """The L2 distance between two models."""
    return norm({name: model[name] - t for name, t in origin.items()})


def largest(tensors: Tensors, share: float) -> Tensors:
    """The tensors with only this share of their numbers, the largest ones by absolute value; the others are 0."""
    if share == 1:
        return tensors
    sizes = torch.cat([t.abs().flatten() for t in tensors.values()])
    least = sizes.topk(math.ceil(share * len(sizes))).values[-1]
    return {name: torch.where(t.abs() >= least, t, 0.0) for name, t in tensors.items()}
