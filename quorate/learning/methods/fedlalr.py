"""FedLALR: clients train with AMSGrad, and the server averages its moments along with the adapter."""

import math
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Literal

import torch
from pydantic import PositiveFloat, PositiveInt, model_validator
from torch import nn

from quorate.compute.tensors import Tensors, omit
from quorate.learning.method import Client, State, Traits, Update
from quorate.learning.methods._local import AdapterChoice, LocalTraining, Training
from quorate.learning.optimiser import Sgd
from quorate.learning.privacy.noisy_gradient import NoisyGradient
from quorate.learning.setting import Setting
from quorate.learning.training import (
    NOISY_DISTANCE,
    AutoSteps,
    Decay,
    Recipe,
    accuracy,
    fit,
    image_loss,
    kept_share,
    make_update,
)
from quorate.learning.unused_params import unused_auto_steps
from quorate.schemas.base import Choice
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.objective import OBJECTIVES

FIRST, SECOND = "first_moment.", "second_moment."
"""The model holds the moments of each parameter under its name with these prefixes."""

UNCORRECTED = 2.7
"""Without bias correction, steps 5 to 30 are about so many times as long, with the default betas."""


class AmsGrad(Sgd):
    """AMSGrad without bias correction or epsilon: x <- x - lr m / sqrt(v^), where v^ is the largest v so far.

    first, second: m and v^ of each parameter to start from; they change in place. v starts as v^.
    """

    def __init__(
        self, parameters: Iterable[torch.Tensor], first: list[torch.Tensor], second: list[torch.Tensor],
        *, lr: float, betas: tuple[float, float],
    ) -> None:  # fmt: skip
        super().__init__(parameters, lr=lr)
        self.betas, self.first, self.second = betas, first, second
        self._square = [v.clone() for v in second]

    @torch.no_grad()
    def step(self) -> None:
        """Update every parameter that has a gradient."""
        beta1, beta2 = self.betas
        for p, m, v, largest in zip(self.parameters, self.first, self._square, self.second, strict=True):
            if p.grad is not None:
                m.mul_(beta1).add_(p.grad, alpha=1 - beta1)
                v.mul_(beta2).addcmul_(p.grad, p.grad, value=1 - beta2)
                torch.maximum(largest, v, out=largest)
                p.addcdiv_(m, largest.sqrt(), value=-self.lr)


class FedLalr(LocalTraining):
    """Each owner has its own learning rate for every parameter, by AMSGrad; the server keeps these rates together.

    An owner starts from the global adapter x, momentum m and largest second moment v^, takes steps of lr m / sqrt(v^),
    and sends all three. The server takes the unweighted mean of each. A late owner's moments do not add to the global
    ones, but pull them towards its own.
    """

    when = (
        "Owners have non-IID classes, or no single learning rate suits them all, and bytes matter less than rounds. "
        "For the linear head, start with `lr: 0.001`. Try `quorate run starter --set method=fedlalr`."
    )
    costs = (
        "Owners train one after the other, also in common tasks. The model holds the moments, so it takes three times "
        "the memory and storage."
    )
    sends = (
        "Both ways the adapter, its momentum and its rates: three times as many bytes as `fedavg`, or twice with "
        "`shared: rates`."
    )
    paper = (
        "Sun et al., FedLALR: Client-Specific Adaptive Learning Rates Achieve Linear Speedup for Non-IID Data, "
        "arXiv 2309.09719"
    )
    deviations = (
        "with `auto_steps` an owner with few images of many classes takes shorter steps and offsets its class counts",
        "owners train an adapter on a frozen CLIP instead of a whole network, unless the adapter is `tower`",
        "the algorithm follows a third party's implementation that cites the paper's algorithm 1",
        "v^ stays above the square of m / c, where c is the largest m / sqrt(v^) that AMSGrad can reach. This changes "
        "nothing unless a codec or a transform has changed the moments",
        "the form that merges v^ by its maximum (corollary 3) is missing",
        "with privacy, both moments are those of the noisy gradients, and `auto_steps` fits the rate to the noise",
    )
    profile = MethodProfile(
        standardised_params={"lr": 3e-4, "auto_steps": True}, training_only=("first_moment.", "second_moment.")
    )
    traits = Traits(means=(FIRST, SECOND), objectives=OBJECTIVES, standardised=True, noisy_steps=True)

    class Params(AutoSteps):
        """The adapter, and how a client trains it with AMSGrad.

        adapter: what is trained on the frozen CLIP. batch: images per step. epochs: passes over the owner's images in
        each task. lr: the base learning rate. betas: the decays of both moments, with beta_1^2 < beta_2. eps: the
        smallest sqrt(v^). shared: what the server averages besides the adapter: `both` moments; only v^ (`rates`,
        corollary 2), so that momentum starts from 0 in each task; or `nothing`, which is FedAvg with AMSGrad.
        """

        adapter: AdapterChoice = Choice(name="linear")
        lr: PositiveFloat = 2e-3
        betas: tuple[Decay, Decay] = (0.9, 0.995)
        eps: PositiveFloat = 1e-8
        shared: Literal["both", "rates", "nothing"] = "both"
        batch: PositiveInt = 32
        epochs: PositiveInt = 1

        @model_validator(mode="after")
        def _bounded(self) -> "FedLalr.Params":
            if self.betas[0] and self.betas[0] ** 2 >= self.betas[1]:
                raise ValueError(f"betas: the square of {self.betas[0]} must be below {self.betas[1]}")
            return self

    def __init__(self, params: Params) -> None:
        super().__init__(
            Training(adapter=params.adapter, lr=params.lr, batch=params.batch, epochs=params.epochs, weight="uniform")
        )
        self.params: FedLalr.Params = params

    def model_warnings(self, setting: Setting) -> Iterator[str]:
        """Also of `auto_steps` inside the tower."""
        yield from super().model_warnings(setting)
        if self.params.auto_steps and not self.traits.cached:
            yield from unused_auto_steps(self.params, "this adapter has no automatic steps (set lr)")

    def init(self, setting: Setting) -> State:
        """The adapter, m = 0 and v^ = eps^2."""
        model = super().init(setting).tensors[ALL]
        first = {FIRST + name: torch.zeros_like(t) for name, t in model.items()}
        second = {SECOND + name: torch.full_like(t, self.params.eps**2) for name, t in model.items()}
        shared = {"both": first | second, "rates": second, "nothing": {}}[self.params.shared]
        return State(tensors={ALL: model | shared})

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The adapter, without the moments."""
        return super().restore(setting, group, omit(tensors, FIRST, SECOND))

    def train(self, client: Client) -> Update:
        """Train with AMSGrad from the incoming moments. The metric `rate` is lr / sqrt(mean v^)."""
        module = self.restore(client.setting, client.group, client.incoming)
        validation, names = accuracy(module, client.val), [name for name, _ in module.named_parameters()]
        optimiser = self._optimiser(module, client.incoming)
        cautious = self.traits.cached and self.params.is_automatic(client.setting.experiment)
        recipe = self.recipe.conditioned() if cautious else self.recipe
        if cautious:
            optimiser.lr = self._automatic_lr(module, client, recipe)
        order = client.generator("batches")
        loss = fit(module, client.train, recipe, order, optimiser=optimiser, steps=client.steps, noise=client.noise)
        after = module.state_dict()
        after |= {FIRST + name: m for name, m in zip(names, optimiser.first, strict=True)}
        after |= {SECOND + name: v for name, v in zip(names, optimiser.second, strict=True)}
        changed = {name: (after[name] - t).detach() for name, t in client.incoming.items()}
        update = make_update(client, self.recipe, changed, loss=loss, validation=validation)
        rate = optimiser.lr / torch.cat([v.reshape(-1) for v in optimiser.second]).mean().sqrt()
        return replace(update, metrics=update.metrics | {"rate": float(rate)})

    def _automatic_lr(self, module: nn.Module, client: Client, recipe: Recipe) -> float:
        """AMSGrad's steps are long however little there is to learn. With noise, they get the length of SGD's."""
        if not client.noise:
            return self.params.lr * kept_share(recipe, client.train)
        gradient = NoisyGradient(module, client.train.x, client.train.y, image_loss, client.noise)
        deviation = gradient.deviation(client.noise.left / recipe.epochs)
        return gradient.learning_rate(NOISY_DISTANCE / recipe.epochs) * deviation / UNCORRECTED

    def _optimiser(self, module: nn.Module, incoming: Tensors) -> AmsGrad:
        named, least = list(module.named_parameters()), self.params.eps**2
        first = [incoming.get(FIRST + name, torch.zeros_like(p)).clone() for name, p in named]
        second = [incoming.get(SECOND + name, torch.full_like(p, least)).clone() for name, p in named]
        return AmsGrad(module.parameters(), first, second, lr=self.params.lr, betas=self.params.betas)

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """The next adapter and moments. No rate exceeds what AMSGrad allows, whatever was lost on the way."""
        merged = super().merge(state, folded, server_lr)
        model, most = dict(merged.tensors[ALL]), largest_ratio(*self.params.betas)
        for name in [name for name in model if name.startswith(SECOND)]:
            m = model.get(FIRST + name.removeprefix(SECOND))
            least = torch.zeros(()) if m is None else (m / most).square()
            model[name] = torch.maximum(model[name], least.clamp(min=self.params.eps**2))
        return replace(merged, tensors={ALL: model})


def largest_ratio(beta1: float, beta2: float) -> float:
    """The largest |m| / sqrt(v) that any gradients can lead to, by the Cauchy-Schwarz inequality.

    m_k = (1 - beta1) sum_j beta1^(k-j) g_j and v_k = (1 - beta2) sum_j beta2^(k-j) g_j^2, so
    m_k^2 <= (1 - beta1)^2 / (1 - beta2) sum_j (beta1^2 / beta2)^(k-j) v_k. The mean over clients keeps to it too.
    """
    ratio = beta1**2 / beta2 if beta1 else 0.0
    return (1 - beta1) / math.sqrt((1 - beta2) * (1 - ratio))
