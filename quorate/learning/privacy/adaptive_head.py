"""The solver of `clipped_logistic` with `adaptive: true`. It learns all its settings from noisy sums.

Round 1 counts the units. That decides whether the head also reads inner blocks, and how it weighs the classes. Up to
four rounds then find the centre and the radius of each part of a feature, and the others descend with momentum.

Every update is one `clipped_sum`, so no incoming model can raise its sensitivity. Each stage has its own place in the
update, so that a late update stays out of the next stage.
"""

from collections.abc import Mapping
from dataclasses import dataclass, replace
from math import inf, sqrt

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors, below
from quorate.learning.adapters.linear import LinearHead
from quorate.learning.method import INNER, NOISE, SOLVER, Client, State, Update
from quorate.learning.privacy.units import clipped_sum
from quorate.learning.setting import Setting
from quorate.schemas.messages import ALL
from quorate.schemas.privacy import UNIT_CLIP

COUNTS, OFFSETS, GRADIENT, VELOCITY = "counts", "offsets", "gradient", "velocity"
MOST_CENTRING, CENTRING_SHARE = 4, 0.35
FEWEST_ROUNDS = 3
"""One for each stage."""
LEAST_RADIUS = 0.25
"""Of a part with length 1, around its true centre."""
ALONG, BIAS = 0.98, 0.2
"""The weights of an offset from the centre and of the bias, in a row of a gradient."""
MOMENTUM, DISTANCE, MOST_DISTANCE = 0.4, 100.0, 1200.0
"""The sum of all step sizes is DISTANCE for 100 units per standard deviation of the whole run's noise."""
BLOCKS_FROM, BLOCKS_FROM_PER_CLASS = 200, 40
"""From so many units per such deviation on, inner blocks gain more than their noise costs."""
ADJUSTMENT = 1.5
"""The factor of the log-counts that balance the classes. It is above 1, because clipping favours common classes too."""


class WideHead(LinearHead):
    """A head on the embedding, plus one on the whole feature. Its tensors are those of `logistic`."""

    def __init__(self, setting: Setting) -> None:
        super().__init__(setting.texts, setting.scale)
        self.inner_blocks = nn.Module()
        self.inner_blocks.register_buffer("weight", torch.zeros(len(self.bias), setting.dim + sum(setting.statistics)))
        self.inner_blocks.register_buffer("bias", torch.zeros(len(self.bias)))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """The embedding and the statistics, each of length 1 -> logits (B, K)."""
        more = functional.linear(x, self.inner_blocks.get_buffer("weight"), self.inner_blocks.get_buffer("bias"))
        return super().forward(x[:, : self.weight.shape[1]]) + self.scale * more


@dataclass(frozen=True)
class Solver:
    """The tensors of a model that only training needs. The head reads C numbers of a feature, which form P parts.

    columns: their places in the feature, (C,). parts: which of them each part has, (P, C). centre: (C,).
    radius: of each part, (P,). shares: of each part in the squared length of a row, (P,).
    counts: noisy numbers of units, per class if the classes are balanced, and else in all.
    done, rounds: how many rounds have been merged, and how many there will be. logit_scale: the backbone's.
    """

    columns: torch.Tensor
    parts: torch.Tensor
    centre: torch.Tensor
    radius: torch.Tensor
    shares: torch.Tensor
    counts: torch.Tensor
    done: torch.Tensor
    rounds: torch.Tensor
    logit_scale: torch.Tensor

    @classmethod
    def of(cls, model: Tensors) -> "Solver":
        """Read those of a model."""
        return cls(**below(SOLVER, model))

    def tensors(self) -> Tensors:
        """Return them as a model has them."""
        return {SOLVER + name: t for name, t in vars(self).items()}

    @property
    def preparing(self) -> int:
        """The number of rounds before the descent."""
        return 1 + min(MOST_CENTRING, max(1, int(CENTRING_SHARE * float(self.rounds))))

    @property
    def factors(self) -> torch.Tensor:
        """What scales an offset from the centre to a length of about 1, (C,)."""
        return (self.shares.sqrt() / self.radius) @ self.parts

    @property
    def units(self) -> float:
        """About how many are in a sum."""
        return float(self.counts.sum())

    def clarity(self, noise: float) -> float:
        """Return the units per standard deviation of the whole run's noise. noise: that of one round."""
        return self.units * sqrt(max(1.0, float(self.rounds))) / noise if noise else inf


def head(setting: Setting) -> nn.Module:
    """Return the model, which starts as zero-shot."""
    return WideHead(setting) if setting.statistics else LinearHead(setting.texts, setting.scale)


def first_solver(setting: Setting, rounds: int, *, is_balanced: bool) -> Solver:
    """Return that of version 0. Its parts are the embedding and the means of the last two inner blocks."""
    widths = [setting.dim, *setting.statistics]
    embedding, *statistics = torch.split(torch.arange(float(sum(widths))), widths)
    used = [embedding, *statistics[::2][-2:]]
    parts = torch.eye(len(used)).repeat_interleave(torch.tensor([len(part) for part in used]), dim=1)
    return Solver(
        columns=torch.cat(used), parts=parts, centre=torch.zeros(parts.shape[1]), radius=torch.ones(len(used)),
        shares=torch.ones(len(used)) / len(used), counts=torch.ones(len(setting.texts) if is_balanced else 1),
        done=torch.zeros(1), rounds=torch.tensor([float(rounds)]), logit_scale=torch.tensor([setting.scale]),
    )  # fmt: skip


def form(model: Tensors) -> Tensors:
    """Return the sums of all stages. Those that a round does not need are zero, which costs no privacy."""
    solver = Solver.of(model)
    width = len(solver.centre)
    lines = {COUNTS: len(solver.counts), OFFSETS: MOST_CENTRING, GRADIENT: len(model["weight"])}
    lengths = {COUNTS: 1, OFFSETS: width, GRADIENT: width + 1}
    return {name: torch.empty(lines[name], lengths[name], device="meta") for name in lines}


@torch.no_grad()
def update(client: Client, model: nn.Module) -> Update:
    """Return an owner's sum for the stage that the incoming model has reached."""
    solver = Solver.of(client.incoming)
    sums = {name: client.train.x.new_zeros(t.shape).double() for name, t in form(client.incoming).items()}
    if not solver.done:
        classes = functional.one_hot(client.train.y % len(solver.counts), len(solver.counts))
        sums[COUNTS] = clipped_sum(classes, _unit_shares(client), client.groups)
    elif solver.done < solver.preparing:
        sums[OFFSETS][int(solver.done) - 1] = _summed_offsets(client, solver)
    else:
        sums[GRADIENT] = _summed_gradients(client, solver, model)
    is_private = client.setting.experiment.privacy  # rounding a large sum would add to its sensitivity
    return Update({name: t if is_private else t.float() for name, t in sums.items()}, weight=1.0)


def _unit_shares(client: Client) -> torch.Tensor:
    """Each image's share of its unit, (N, 1)."""
    ones, groups = client.train.x.new_ones(len(client.train), 1), client.groups
    return ones if groups is None else ones / groups.bincount()[groups, None]


def _offsets(client: Client, solver: Solver) -> torch.Tensor:
    x = client.train.x if client.setting.statistics else functional.normalize(client.train.x, dim=1)
    return (x[:, solver.columns.long()] - solver.centre) * solver.factors


def _summed_offsets(client: Client, solver: Solver) -> torch.Tensor:
    rows = _offsets(client, solver)
    return clipped_sum(_unit_shares(client), rows / rows.norm(dim=1, keepdim=True).clamp(min=1), client.groups)[0]


def _summed_gradients(client: Client, solver: Solver, model: nn.Module) -> torch.Tensor:
    """Logit adjustment balances the classes (Menon et al., arXiv 2007.07314). Weights would waste signal."""
    privacy, y = client.setting.experiment.privacy, client.train.y
    logits = model(client.train.x) + ADJUSTMENT * solver.counts.log()
    errors = (logits.softmax(dim=1) - functional.one_hot(y, logits.shape[1])) / (privacy.clip if privacy else UNIT_CLIP)
    rows = functional.pad(ALONG * _offsets(client, solver), (0, 1), value=BIAS)
    return clipped_sum(errors, rows, client.groups)


def merge(state: State, folded: Mapping[str, Tensors], step: float) -> State:
    """Return the state after a round. step: a factor for the step size."""
    model, server, sums = state.tensors[ALL], state.server, {name: t.float() for name, t in folded[ALL].items()}
    solver, noise = Solver.of(model), float(sums.get(NOISE, 0.0))
    if not solver.done:
        solver = _counted(solver, sums[COUNTS][:, 0], noise, len(model["weight"]))
    elif solver.done < solver.preparing:
        solver = _centred(solver, sums[OFFSETS][int(solver.done) - 1], noise)
    else:
        gradient = (sums[GRADIENT] - sums[GRADIENT].mean(dim=0)) / solver.units  # what all classes share is only noise
        server = {VELOCITY: MOMENTUM * server.get(VELOCITY, 0.0) + (1 - MOMENTUM) * gradient}
        distance = step * min(DISTANCE * (solver.clarity(noise) / 100) ** 0.75, MOST_DISTANCE)
        model = _moved(model, solver, -server[VELOCITY] * distance / max(1, int(solver.rounds) - solver.preparing))
    solver = replace(solver, done=solver.done + 1)
    if solver.done == solver.preparing:  # zero-shot counts for less where all images look alike to the backbone
        weight = solver.radius[0] * model["weight"]
        model = model | {"weight": weight, "bias": -weight @ solver.centre[: weight.shape[1]]}
    return replace(state, tensors={ALL: model | solver.tensors()}, server=server)


def _counted(solver: Solver, counts: torch.Tensor, noise: float, classes: int) -> Solver:
    """A count that is lost in the noise must not make the steps huge."""
    solver = replace(solver, counts=counts.clamp(min=max(noise, 1.0)))
    if solver.clarity(noise) >= max(BLOCKS_FROM, BLOCKS_FROM_PER_CLASS * classes):
        return solver
    return replace(solver, shares=torch.eye(len(solver.shares))[0].clone())


def _centred(solver: Solver, total: torch.Tensor, noise: float) -> Solver:
    """Move each part's centre, less far the more of the shift is noise. Parts have length 1, which gives the radius."""
    is_used = solver.shares > 0
    per_unit = solver.radius / (solver.units * solver.shares.where(is_used, 1).sqrt())
    shift = total * (per_unit @ solver.parts)
    blur = (noise * per_unit).square() * solver.parts.sum(dim=1) + 1e-20
    error = (solver.parts @ shift.square() - blur).clamp(min=0.02 * blur).clamp(max=solver.radius.square())
    gain = is_used * error / (error + blur)
    centre = solver.centre + (gain @ solver.parts) * shift
    spread = (1 - solver.parts @ centre.square()).clamp(min=LEAST_RADIUS**2 + (1 - gain) * error)
    return replace(solver, centre=centre, radius=spread.sqrt())


def _moved(model: Tensors, solver: Solver, step: torch.Tensor) -> Tensors:
    """Add a step (K, C + 1) on the rows. The head on the embedding stays centred, because visitors use it alone."""
    step, dim = step / solver.logit_scale, model["weight"].shape[1]
    weight = ALONG * solver.factors * step[:, :-1]
    shifts = weight * solver.centre
    changes = {"weight": weight[:, :dim], "bias": BIAS * step[:, -1] - shifts[:, :dim].sum(dim=1)}
    if INNER + "weight" in model:
        inner = torch.zeros_like(model[INNER + "weight"]).index_copy(1, solver.columns[dim:].long(), weight[:, dim:])
        changes |= {INNER + "weight": inner, INNER + "bias": -shifts[:, dim:].sum(dim=1)}
    return model | {name: model[name] + change for name, change in changes.items()}
