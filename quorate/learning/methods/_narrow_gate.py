"""The gate of FedCLIP's preset `narrow`: few hidden units, which read the standardised embedding and inner blocks.

A gate is the mean of two *members*, which train separately. With `use_all_labels` five more members each leave out two
folds (see `learning.linear.folds`). Two of them leave out each fold, and make the gate that this fold tests. So the
tested gates have the form of the delivered one.

The tensors of a run with inner blocks are:

    inner_blocks.members.*, inner_blocks.mean, inner_blocks.deviation    the gate of the owners
    solver.inner_blocks.folds.*                                          the members of the folds
    members.*, mean, deviation                                           a gate on the embedding, for visitors

Without inner blocks, the gate on the embedding serves everybody, and the members of the folds are `solver.folds.*`.

Without masks, each update holds the owner's mean and deviation. With masks, two sums of different owners would reveal
them. So they go only into `solver.once.*moments` of the first update, and the gates keep those of that round.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace

import torch
from torch import nn

from quorate.compute.tensors import Tensors, below, cloned, prefixed
from quorate.learning.layers import random_linear
from quorate.learning.linear.folds import FOLDS_BEGUN, NO_FOLD, learns, models_without, next_fold
from quorate.learning.linear.model_tensors import ModelTensors
from quorate.learning.method import INNER, ONCE, SOLVER, Client, Examples, State
from quorate.learning.readout import Cosine
from quorate.learning.setting import Setting
from quorate.learning.standardised import precise_moments, variance_of
from quorate.learning.training import Recipe, fit, one_thread
from quorate.learning.unit_length import unit_parts
from quorate.schemas.errors import ConfigError
from quorate.schemas.messages import ALL
from quorate.schemas.splits import FOLDS

MEMBERS = 2
STEPS = 10
"""An owner with few images makes several epochs, so that it takes at least so many steps."""
GAIN = 320
"""The scores are multiplied by this, divided by the hidden units. Adam moves every weight by about the learning rate.
The first layer has thousands of inputs and the second only a few, so without a gain the second would hardly move."""
DAMPING = 1e-3
"""The share of the mean deviation that is added to each, so that a constant number is not stretched without bound."""
FIXED = "fixed/"
"""The prefix of the server's copy of the means and deviations, in a run with masks."""


class Member(nn.Module):
    """Two layers that turn standardised numbers into a score for each number of the embedding. At first all are 0."""

    def __init__(self, setting: Setting, inputs: int, hidden: int, generator: torch.Generator | None) -> None:
        super().__init__()
        self.hidden, self.gate = random_linear(inputs, hidden, generator), random_linear(hidden, setting.dim, generator)
        for parameter in self.gate.parameters():
            nn.init.zeros_(parameter)
        self.readout = Cosine(setting.texts, setting.scale)

    def scores(self, standardised: torch.Tensor) -> torch.Tensor:
        """(B, inputs) -> (B, D), before the softmax."""
        scores: torch.Tensor = self.gate(torch.tanh(self.hidden(standardised)))
        return scores * (GAIN / self.gate.in_features)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """For training: the embedding followed by the standardised numbers, (B, D + inputs) -> logits (B, K)."""
        dim = self.gate.out_features
        return self.readout(torch.softmax(self.scores(x[:, dim:]), dim=1) * x[:, :dim])


class NarrowGate(nn.Module):
    """a = softmax(mean of the members' scores), then the cosine of a * embedding. Untrained, it is zero-shot.

    widths: of the parts of a feature that it reads; the first is the embedding.
    mean, deviation: of each number over the training images of all owners, after each part is scaled to length 1.
    """

    mean: torch.Tensor
    deviation: torch.Tensor

    def __init__(self, setting: Setting, widths: Sequence[int], hidden: int, generator: torch.Generator | None) -> None:
        super().__init__()
        self.widths = list(widths)
        self.members = nn.ModuleList(Member(setting, sum(widths), hidden, generator) for _ in range(MEMBERS))
        self.register_buffer("mean", torch.zeros(sum(widths)))
        self.register_buffer("deviation", torch.zeros(sum(widths)))
        self.readout = Cosine(setting.texts, setting.scale)

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """Features (B, at least the sum of the widths) -> logits (B, K)."""
        inputs = standardised(unit_parts(x, self.widths), self.mean, self.deviation, self.widths)
        scores = torch.stack([member.scores(inputs) for member in self.members])  # type: ignore[operator]
        return self.readout(torch.softmax(scores.mean(dim=0), dim=1) * x[:, : self.widths[0]])

    def made_up(self, count: int, generator: torch.Generator) -> torch.Tensor:
        """Return random features with its mean and deviation."""
        return self.mean + self.deviation * torch.randn(count, len(self.mean), generator=generator).to(self.mean)


def standardised(x: torch.Tensor, mean: torch.Tensor, deviation: torch.Tensor, widths: list[int]) -> torch.Tensor:
    """The centred numbers with the variance 1 / parts; 0 as long as no deviation is known."""
    damped = torch.cat([part + DAMPING * part.mean() for part in torch.split(deviation.abs(), widths)])
    return (x - mean) * torch.where(damped > 0, 1 / (damped * math.sqrt(len(widths))), 0)


@dataclass(frozen=True)
class NarrowGates:
    """Builds and trains all gates of a run. hidden: the units of each member."""

    setting: Setting
    hidden: int

    def gate(self, prefix: str, generator: torch.Generator | None) -> NarrowGate:
        """An untrained gate: on the embedding, or with the prefix INNER on all parts of a feature."""
        return NarrowGate(self.setting, self._widths(prefix), self.hidden, generator)

    def first_tensors(self, generator: torch.Generator) -> Tensors:
        """Version 0. The members of the folds begin as copies of the delivered ones."""
        tensors: Tensors = {}
        for prefix in self._prefixes:
            tensors |= prefixed(prefix, self.gate(prefix, generator).state_dict())
            if self.setting.constants_once:
                tensors[_moments(prefix)] = torch.zeros(2, sum(self._widths(prefix)))
        if self.setting.experiment.use_all_labels:
            own = self._prefixes[-1]
            for fold in range(FOLDS):
                tensors |= prefixed(f"{SOLVER}{own}folds.{fold}.", below(_member(own, fold), tensors))
            tensors[f"{SOLVER}{own}{FOLDS_BEGUN}"] = torch.zeros(1)
        return cloned(tensors)

    def restore(self, model: Tensors) -> NarrowGate:
        """The gate of the owners. Until that on the inner blocks has trained, that on the embedding answers."""
        prefix = INNER if self.setting.statistics and model[INNER + "deviation"].any() else ""
        return self._loaded(prefix, model)

    @one_thread()
    def train(self, client: Client, recipe: Recipe) -> tuple[Tensors, float]:
        """Return the owner's model after its steps, and the loss of the last delivered member."""
        model, trained, loss = client.incoming, dict[str, torch.Tensor](), math.nan
        is_once = self.setting.constants_once
        for prefix in self._prefixes:
            moments, examples = self._prepared(client, prefix)
            trained |= _first_moments(client, prefix, self._widths(prefix)) if is_once else prefixed(prefix, moments)
            for name, start, chosen in self._members(client, prefix):
                member = Member(self.setting, len(moments["mean"]), self.hidden, None)
                member.to(examples.x.device).load_state_dict(start)
                own = Examples(examples.x[chosen], examples.y[chosen])
                found = _fit_member(member, own, recipe, client, name) if len(own) else 0.0
                loss = loss if name.startswith(SOLVER) else found
                trained |= prefixed(name, member.state_dict())
        return trained | {name: t + 1 for name, t in model.items() if name.endswith(FOLDS_BEGUN)}, loss

    def noisy_change(self, client: Client, recipe: Recipe) -> Tensors:
        """Return the change of the model by noisy steps. The gates share the noise, and keep their moments."""
        assert client.noise is not None, "only an owner with noise takes noisy steps"
        model = client.incoming
        changed = {name: torch.zeros_like(t) for name, t in model.items()}
        for prefix in self._prefixes:
            gate = self._loaded(prefix, model)
            examples = Examples(client.train.x[:, : len(gate.mean)], client.train.y)
            noise = client.noise.part(1 / len(self._prefixes)).like(gate.made_up)
            fit(gate, examples, recipe, client.generator(prefix), noise=noise)
            changed |= {prefix + name: t - model[prefix + name] for name, t in gate.state_dict().items()}
        return changed

    @property
    def _prefixes(self) -> tuple[str, ...]:
        """Of the gates; the last is that of the owners."""
        return ("", INNER) if self.setting.statistics else ("",)

    def _loaded(self, prefix: str, model: Tensors) -> NarrowGate:
        gate = self.gate(prefix, None).to(self.setting.texts.device)
        gate.load_state_dict({name: model[prefix + name] for name in gate.state_dict()})
        return gate

    def _widths(self, prefix: str) -> list[int]:
        return [self.setting.dim, *(self.setting.statistics if prefix else ())]

    def _prepared(self, client: Client, prefix: str) -> tuple[Tensors, Examples]:
        """The owner's share of a gate's mean and deviation, and its examples as a `Member` takes them.

        The deviation is taken around the common mean, so that it includes how far the owners differ. In its first
        round a gate has neither, and the owner takes its own.
        """
        x, widths = client.train.x, self._widths(prefix)
        parts = unit_parts(x, widths)
        mean, deviation = client.incoming[prefix + "mean"], client.incoming[prefix + "deviation"]
        is_known = bool(deviation.any())
        mean = mean if is_known else parts.mean(dim=0)
        own = {"mean": parts.mean(dim=0), "deviation": (parts - mean).square().mean(dim=0).sqrt()}
        inputs = standardised(parts, mean, deviation if is_known else own["deviation"], widths)
        return own, Examples(torch.cat([x[:, : widths[0]], inputs], dim=1), client.train.y)

    def _members(self, client: Client, prefix: str) -> Iterator[tuple[str, Tensors, torch.Tensor]]:
        """For each member of a gate and of its folds: its prefix, its tensors, and which examples it learns from."""
        model, y = client.incoming, client.train.y
        chosen = learns(torch.full_like(y, NO_FOLD) if client.folds is None else client.folds)
        for number in range(MEMBERS):
            yield _member(prefix, number), below(_member(prefix, number), model), chosen[:, 0]
        if f"{SOLVER}{prefix}{FOLDS_BEGUN}" in model:
            for fold in range(FOLDS):
                start = below(_member(prefix, fold), without(model, (fold, next_fold(fold))))
                yield f"{SOLVER}{prefix}folds.{fold}.", start, chosen[:, 1 + fold]


def _first_moments(client: Client, prefix: str, widths: Sequence[int]) -> Tensors:
    """What an owner's model has in place of its mean and deviation. A gate of an earlier run keeps its own."""
    names = (prefix + "mean", prefix + "deviation", _moments(prefix))
    unchanged = {name: client.incoming[name] for name in names if name in client.incoming}
    if _moments(prefix) not in unchanged or unchanged[prefix + "deviation"].any():
        return unchanged
    return unchanged | {_moments(prefix): precise_moments(client.train.x, widths).to(client.update_dtype)}


def with_fixed_moments(state: State) -> State:
    """Return a merged state whose gates have the moments of the first masked sum; without masks, the same state.

    The server keeps a copy, because a slow owner's model of round 1 lacks them and would pull them towards 0.
    """
    model, fixed = dict(state.tensors[ALL]), below(FIXED, state.server)
    for prefix in ("", INNER):
        if (moments := model.pop(_moments(prefix), None)) is not None and moments.any():
            fixed |= prefixed(prefix, {"mean": moments[0].clone(), "deviation": variance_of(moments).sqrt()})
    return replace(state, tensors=state.tensors | {ALL: model | fixed}, server=state.server | prefixed(FIXED, fixed))


def without(model: Tensors, folds: Sequence[int]) -> Tensors:
    """The model whose gate for the owners has learned from none of these folds. Raises ConfigError."""
    if not ModelTensors(model).has_folds:
        raise ConfigError("the gate for visitors has no models for its folds", hint="use the main model")
    prefix = INNER if f"{SOLVER}{INNER}{FOLDS_BEGUN}" in model else ""
    if not model[f"{SOLVER}{prefix}{FOLDS_BEGUN}"].any():
        return ModelTensors(model).at_start(folds)
    numbers, tensors = models_without(folds), dict(model)
    for place in range(MEMBERS):
        fold = numbers[place % len(numbers)] - 1
        tensors |= prefixed(_member(prefix, place), below(f"{SOLVER}{prefix}folds.{fold}.", model))
    return tensors


def _fit_member(member: Member, examples: Examples, recipe: Recipe, client: Client, name: str) -> float:
    """Train with batches of equal size. Unless the recipe names its epochs, there are enough for STEPS steps."""
    enough = math.ceil(STEPS / math.ceil(len(examples) / recipe.batch))
    recipe = recipe.conditioned(epochs=recipe.epochs if "epochs" in recipe.model_fields_set else enough, cautious=False)
    return fit(member, examples, recipe, client.generator(name), steps=client.steps)


def _member(prefix: str, number: int) -> str:
    """The prefix of a gate's member. Higher numbers go round the members."""
    return f"{prefix}members.{number % MEMBERS}."


def _moments(prefix: str) -> str:
    """The name of the tensor (2, inputs) with a gate's mean and mean square."""
    return f"{ONCE}{prefix}moments"
