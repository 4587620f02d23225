"""Logistic regression by full-batch gradient descent on sums to which no image, or group, adds more than a norm of 1.

Features of similar images share most of their length, while the noise is proportional to the whole length. So the first
rounds find the mean feature, and the others train on centred features, which need up to three times less noise. Each
centring round clips around the last estimate, and weighs the new one against it as a Kalman filter does.

The constants were chosen on the training and validation images of the sets in docs/photos.md. With `adaptive`, the
solver is that of `learning.privacy.adaptive_head`.
"""

from collections.abc import Mapping
from dataclasses import replace
from math import inf, sqrt
from typing import Literal

import torch
from pydantic import Field
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors, omit
from quorate.learning.adapters.linear import LinearHead
from quorate.learning.method import NOISE, SOLVER, Client, Method, State, Traits, Update
from quorate.learning.privacy import adaptive_head
from quorate.learning.privacy.units import clipped_sum
from quorate.learning.setting import Setting
from quorate.schemas.base import Frozen
from quorate.schemas.errors import Refused
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile
from quorate.schemas.privacy import UNIT_CLIP

OFFSETS, GRADIENT = "offsets", "gradient"
"""The sums. offsets: of the rows, in one line for each centring round, so that a late update stays out of the next."""
COUNTS, ERROR, VELOCITY = "counts", "error", "velocity"
"""Server tensors: the noisy number of units in each centring round, the centre's expected squared error, momentum."""

BIAS = 0.2
ALONG = sqrt(1 - BIAS**2)
"""A row is (ALONG * (feature - centre) / radius, BIAS), so one at the radius has length 1."""

SPREAD, LEAST_SPREAD = 0.35, 0.25
"""The distance of a unit feature from the mean: what is assumed while centring, and the least afterwards."""

CLOSE_ENOUGH, CENTRING_SHARE, MOST_CENTRING = 0.6, 0.35, 8
"""Centring ends when its error is this share of the spread, or after this share or number of rounds."""

MOMENTUM, DISTANCE, MOST_DISTANCE = 0.6, 120.0, 1200.0
"""The sum of all step sizes is DISTANCE for 100 units per standard deviation of the whole run's noise."""


class CentredHead(LinearHead):
    """The head, and under `solver` what only training needs.

    centre, radius: of the rows. centring: the centring round, one-hot, or zeros after the last.
    rounds: of the run. logit_scale: the backbone's, for the server.
    """

    def __init__(self, texts: torch.Tensor, scale: float, rounds: int) -> None:
        super().__init__(texts, scale)
        self.solver = nn.Module()
        self.solver.register_buffer("centre", torch.zeros(texts.shape[1]))
        self.solver.register_buffer("centring", torch.eye(MOST_CENTRING)[0].clone())
        for name, value in {"radius": 1, "rounds": rounds, "logit_scale": scale}.items():
            self.solver.register_buffer(name, torch.tensor([float(value)]))


class ClippedLogistic(Method):
    """Logistic regression for differential privacy per image or group.

    It chooses its steps from the noise and from noisy sums, so it needs no validation images.
    """

    when = "It takes the place of `logistic` with `privacy.unit: image` or `group`. Without `privacy` it adds no noise."
    costs = "Owners: one pass over their features per update."
    sends = "Up: a clipped sum of counts or features, later of the gradients. Down: the head and the mean feature."
    paper = "Abadi et al., Deep Learning with Differential Privacy, arXiv 1607.00133"
    deviations = ("every step uses all images", "the first rounds centre the features")
    profile = MethodProfile(adapter="linear", private_form_of="logistic", has_adaptive_head=True)
    traits = Traits(lossy=False, discounted=False, aggregates=False, clips=True)

    class Params(Frozen):
        """step: a factor for the automatic step size.

        adaptive: count the units first, and read `model.inner_blocks` if there are enough of them for the noise.
        It is on with privacy.
        class_weight: with `balanced`, each class counts the same, as far as noisy counts can tell. It turns `adaptive`
        on.
        """

        step: float = Field(default=1.0, gt=0, le=100)
        adaptive: bool | None = Field(default=None, exclude_if=lambda adaptive: adaptive is None)
        class_weight: Literal["none", "balanced"] = Field(default="none", exclude_if=lambda name: name == "none")

    params: Params

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.traits = replace(self.traits, inner_blocks=self._is_adaptive)

    @property
    def _is_adaptive(self) -> bool:
        return self.params.adaptive or self.params.class_weight == "balanced"

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The head, which starts as zero-shot."""
        if self._is_adaptive:
            return adaptive_head.head(setting)
        return CentredHead(setting.texts, setting.scale, _rounds(setting))

    def init(self, setting: Setting) -> State:
        """The head with the tensors of its solver."""
        state, is_balanced = super().init(setting), self.params.class_weight == "balanced"
        if not self._is_adaptive:
            return state
        solver = adaptive_head.first_solver(setting, _rounds(setting), is_balanced=is_balanced)
        return State(tensors={ALL: state.tensors[ALL] | solver.tensors()})

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The head with these tensors."""
        return super().restore(setting, group, omit(tensors, SOLVER) if self._is_adaptive else tensors)

    def form(self, model: Tensors) -> Tensors:
        """Both sums. The one that a round does not need is zero, which costs no privacy."""
        if self._is_adaptive:
            return adaptive_head.form(model)
        classes, dim = model["weight"].shape
        lines = {OFFSETS: MOST_CENTRING, GRADIENT: classes}
        return {name: torch.empty(count, dim + 1, device="meta") for name, count in lines.items()}

    def train(self, client: Client) -> Update:
        """The clipped sum of the rows in a centring round, and else that of the gradients."""
        if self._is_adaptive:
            if _kinds(client.incoming) != _kinds(self.init(client.setting).tensors[ALL]):
                raise Refused("the model of this task does not have the form of version 0")
            return adaptive_head.update(client, self.restore(client.setting, client.group, client.incoming))
        model, privacy, groups = client.incoming, client.setting.experiment.privacy, client.groups
        line, is_centring = model["solver.centring"], model["solver.centring"].any()
        offsets = (functional.normalize(client.train.x, dim=1) - model["solver.centre"]) / model["solver.radius"]
        offsets = torch.where(is_centring, offsets / offsets.norm(dim=1, keepdim=True).clamp(min=1), offsets)
        shares = line.expand(len(offsets), -1) if groups is None else line / groups.bincount()[groups, None]
        logits = self.restore(client.setting, client.group, model)(client.train.x).detach()
        errors = logits.softmax(dim=1) - functional.one_hot(client.train.y, len(client.setting.classes))
        errors = torch.where(is_centring, 0, errors / (privacy.clip if privacy else UNIT_CLIP))
        rows = functional.pad(ALONG * offsets, (0, 1), value=BIAS)
        total = clipped_sum(torch.cat([shares, errors], dim=1), rows, groups)
        total = total if privacy else total.float()  # rounding a large sum would add to its sensitivity
        return Update(tensors={OFFSETS: total[:MOST_CENTRING], GRADIENT: total[MOST_CENTRING:]}, weight=1.0)

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Move the centre or the head."""
        if self._is_adaptive:
            return adaptive_head.merge(state, folded, self.params.step)
        model, sums = state.tensors[ALL], folded[ALL]
        advance = _centre if model["solver.centring"].any() else self._descend
        changed, server = advance(model, state.server, sums, float(sums.get(NOISE, 0.0)))
        return replace(state, tensors={ALL: model | {name: t.float() for name, t in changed.items()}}, server=server)

    def _descend(self, model: Tensors, server: Tensors, sums: Tensors, noise: float) -> tuple[Tensors, Tensors]:
        """A step with momentum. The more noise there is per unit, the shorter it is."""
        units, rounds = _units(server[COUNTS], noise), max(1.0, float(model["solver.rounds"]))
        clarity = units * sqrt(rounds) / (100 * noise) if noise else inf
        distance = self.params.step * min(DISTANCE * clarity**0.75, MOST_DISTANCE)
        gradient = (sums[GRADIENT] - sums[GRADIENT].mean(dim=0)) / units  # what all classes share is only noise
        velocity = MOMENTUM * server.get(VELOCITY, 0.0) + (1 - MOMENTUM) * gradient
        step = velocity * distance / max(1, rounds - len(server[COUNTS])) / model["solver.logit_scale"]
        weight = step[:, :-1] * ALONG / model["solver.radius"]
        bias = step[:, -1] * BIAS - weight @ model["solver.centre"].double()
        return {"weight": model["weight"] - weight, "bias": model["bias"] - bias}, server | {VELOCITY: velocity}


def _kinds(model: Tensors) -> dict[str, object]:
    return {name: (t.shape, t.dtype) for name, t in model.items()}


def _rounds(setting: Setting) -> int:
    versions, privacy = setting.experiment.rounds.versions, setting.experiment.privacy
    return min(versions, privacy.participations) if privacy else versions


def _centre(model: Tensors, server: Tensors, sums: Tensors, noise: float) -> tuple[Tensors, Tensors]:
    """The tensors of the model that a centring round changes, and those of the server."""
    total, radius = sums[OFFSETS][model["solver.centring"].argmax()], float(model["solver.radius"])
    counts = torch.cat([server.get(COUNTS, total[:0]), total[-1:] / BIAS])
    per_unit = radius / (ALONG * _units(counts, noise))
    error, new_error = float(server.get(ERROR, 1 - SPREAD**2)), (per_unit * noise) ** 2 * (len(total) - 1)
    gain = error / (error + new_error)
    centre, error = model["solver.centre"] + gain * per_unit * total[:-1], (1 - gain) * error
    server = {COUNTS: counts, ERROR: total.new_tensor([error])}
    most = min(CENTRING_SHARE * float(model["solver.rounds"]), MOST_CENTRING)
    if len(counts) >= most or sqrt(error) < CLOSE_ENOUGH * SPREAD:
        return _first_head(model, centre, error), server
    following = {
        "solver.centring": model["solver.centring"].roll(1),
        "solver.radius": (SPREAD**2 + server[ERROR]).sqrt(),
    }
    return following | {"solver.centre": centre}, server


def _first_head(model: Tensors, centre: torch.Tensor, error: float) -> Tensors:
    """Zero-shot on centred features. It counts for less where all images look alike to the backbone."""
    radius = (1 - centre.square().sum()).clamp(min=LEAST_SPREAD**2 + error).sqrt().reshape(1)
    weight = radius * model["weight"]
    solver = {"solver.centre": centre, "solver.radius": radius, "solver.centring": torch.zeros(MOST_CENTRING)}
    return solver | {"weight": weight, "bias": -weight @ centre}


def _units(counts: torch.Tensor, noise: float) -> float:
    """The number of units in a sum. An estimate that is lost in the noise must not make the steps huge."""
    return max(float(counts.mean()), noise / BIAS / sqrt(len(counts)), 1.0)
