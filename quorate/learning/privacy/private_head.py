"""The solver of `clipped_logistic`. It learns all its settings from noisy sums.

The first rounds find the centre of the features, and the others descend with momentum. No unit adds more than a norm of
1 to an update, whatever the incoming model is.

Any owners may be in a sum. Each centring round has its own line in the update, so a late update stays out of the next
one. A late gradient counts like any other. The constants were chosen on other sets than those that the docs report.
"""

from dataclasses import dataclass, replace
from math import ceil, hypot, inf, sqrt
from typing import Literal

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors, below
from quorate.learning.adapters.linear import LinearHead
from quorate.learning.method import INNER, NOISE, SOLVER, Client, State
from quorate.learning.objectives import log_odds
from quorate.learning.privacy.centring import ONE, Centre, units_in
from quorate.learning.privacy.evidence import Evidence
from quorate.learning.privacy.units import clipped_sum, unit_shares
from quorate.learning.setting import Setting
from quorate.schemas.messages import ALL
from quorate.schemas.migrations import private_solvers
from quorate.schemas.objective import PRESENT, UNKNOWN
from quorate.schemas.privacy import UNIT_CLIP

OFFSETS, CLASSES, GRADIENT, COUNT = "offsets", "classes", "gradient", "count"
"""The sums. A centring round has the first two, and a later one the others. With a rare class, all count CLASSES."""
VELOCITY, TEXTS = "velocity", "texts"
"""In the server's state: the momentum, and zero-shot's weights if the head needs evidence."""
MOST_CENTRING, CENTRING_SHARE = 4, 0.25
CLASSES_WEIGHT, COUNT_WEIGHT = 0.5, 0.1
"""The norm that a unit adds to these sums. The other sum of the round gets the rest."""
RECOUNT_WEIGHT, RECOUNT_GAIN = 0.25, 0.2
"""The norm that a unit adds to CLASSES after the centring, and how far each such sum moves the shares."""
BIAS = 0.15
ALONG = sqrt(1 - BIAS**2)
"""The weights of the bias and of an offset from the centre, in a row of a gradient."""
ZERO_SHOT = 0.7
"""The weight of zero-shot in the first head, per radius: it counts for less where all images look alike."""
MOMENTUM, DISTANCE, MOST_DISTANCE = 0.4, 100.0, 1000.0
"""The sum of all step sizes is DISTANCE for 100 units per standard deviation of the whole run's noise."""
LONGEST_STEP, USUAL_STEPS = 20.0, 16
"""After `start_from`, a short run must not make up for its few steps with long ones, which overshoot the earlier model.
So a step is at most this long, or as long as in a run with the usual number."""
ADJUSTMENT, LABEL_ADJUSTMENT = 1.5, 0.5
"""The factors of the prior that balance classes and labels. They make up for the clipping, which changes that too."""
FIRST_STEPS, FULL_STEPS = 4.0, 16.0
"""In units per class and per standard deviation of the whole run's noise. Below the first, the head stays as it starts.
Its steps then grow to their full length."""
WITHOUT_EVIDENCE = 0.15
"""The share of those steps that a head takes without evidence. Their noise changes few answers."""
RARE, CLEARLY = 0.2, 2.0
"""A class is rare if it has less than this share of the commonest one's units, by so many deviations of the noise."""

ClassWeight = Literal["none", "balanced"] | None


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
    """The tensors of a model that only training needs. It adds C numbers of a feature into a point of W numbers.

    columns, places: of these numbers in the feature and in the point, (C,). length: of that sum, about.
    centre, doubt: as in `Centre`, (W,). units: about how many are in a sum of all owners.
    shares: of the units that have each class, (K,), if the solver counts them.
    done, rounds: how many rounds have been merged, and how many there will be. logit_scale: the backbone's.
    is_new: the head starts as zero-shot. has_labels: an image may have several.
    is_balanced: the classes are, or may be once they are counted. has_rare_class: they are, and the counts show one.
    is_cautious: the head has a start to stay near.
    """

    columns: torch.Tensor
    places: torch.Tensor
    length: torch.Tensor
    centre: torch.Tensor
    doubt: torch.Tensor
    units: torch.Tensor
    shares: torch.Tensor
    done: torch.Tensor
    rounds: torch.Tensor
    logit_scale: torch.Tensor
    is_new: torch.Tensor
    has_labels: torch.Tensor
    is_balanced: torch.Tensor
    has_rare_class: torch.Tensor
    is_cautious: torch.Tensor

    @classmethod
    def of(cls, model: Tensors) -> "Solver":
        """Read those of a model."""
        return cls(**below(SOLVER, private_solvers.model(model)))

    def tensors(self) -> Tensors:
        """Return them as a model has them."""
        return {SOLVER + name: t for name, t in vars(self).items()}

    @property
    def centring(self) -> int:
        """The number of rounds before the descent."""
        return min(MOST_CENTRING, ceil(CENTRING_SHARE * max(1.0, float(self.rounds))))

    @property
    def estimate(self) -> Centre:
        """That of the points' mean."""
        return Centre(self.centre, self.doubt)

    @property
    def classes_weight(self) -> float:
        """The norm that a unit adds to CLASSES. A new head for several labels needs them to start its bias."""
        return CLASSES_WEIGHT if self.is_balanced or (self.has_labels and self.is_new) else 0.0

    @property
    def recount_weight(self) -> float:
        """The same after the centring."""
        return RECOUNT_WEIGHT if self.has_rare_class else 0.0

    @property
    def prior(self) -> torch.Tensor:
        """The logits that the shares of the classes give, (K,)."""
        return self.shares.logit() if self.has_labels else self.shares.log()

    @property
    def erring_units(self) -> float:
        """About how many may have a full gradient by chance. Beside a rare class, the prior explains most units."""
        share = min(1.0, 2 * (1 - float(self.shares.max()))) if self.has_rare_class else 1.0
        return share * float(self.units)

    def points(self, x: torch.Tensor) -> torch.Tensor:
        """Features (N, D) -> points of length 1, (N, W)."""
        sums = x.new_zeros(len(self.centre), len(x))
        numbers = x[:, self.columns.long()].T
        sums.index_put_((self.places.long(),), numbers, accumulate=True)  # on a GPU, `index_add` has no fixed order
        return functional.normalize(sums.T.contiguous(), dim=1)

    def needs_evidence(self, noise: float) -> bool:
        """Whether the head leaves zero-shot only as far as the `Evidence` allows. Labels need the centred head."""
        return bool(noise and self.is_cautious and self.is_new and not self.has_labels)

    def trust(self, noise: float) -> float:
        """Return the share of a step that the number of units allows. noise: that in one round's sum."""
        if not (noise and self.is_cautious):
            return 1.0
        certain = float(self.units) - CLEARLY * noise / ONE
        clarity = certain / len(self.shares) * sqrt(max(1.0, float(self.rounds))) / noise
        return min(max((clarity - FIRST_STEPS) / (FULL_STEPS - FIRST_STEPS), 0.0), 1.0)

    def step_size(self, noise: float) -> float:
        """Return the factor of a summed gradient. noise: that in one round's sum."""
        units = float(self.units)
        rounds = max(1.0, float(self.rounds))
        clarity = units * sqrt(rounds) / noise if noise else inf
        distance: float = min(DISTANCE * (clarity / 100) ** 0.75, MOST_DISTANCE)
        steps = max(1.0, rounds - self.centring)
        if noise and self.is_cautious and not self.is_new:
            steps = max(steps, min(distance / LONGEST_STEP, USUAL_STEPS))
        return distance / steps / units


def has_rare_class(model: Tensors) -> bool:
    """Whether the model of any method is this head, and balances its classes because of a rare one."""
    return bool(model.get(SOLVER + "has_rare_class", False))


def head(setting: Setting) -> nn.Module:
    """Return the model, which starts as zero-shot."""
    return WideHead(setting) if setting.statistics else LinearHead(setting.texts, setting.scale)


def first_solver(setting: Setting, class_weight: ClassWeight) -> Solver:
    """Return that of version 0. A point is the embedding, followed by the sum of the last two inner blocks' means.

    The noise in a centre grows with its length, so the blocks share their places. One is turned by a place, because
    both have their largest numbers in the same ones.
    """
    e, widths = setting.experiment, [setting.dim, *setting.statistics]
    embedding, *statistics = torch.split(torch.arange(float(sum(widths))), widths)
    means = statistics[::2][-2:]
    places = torch.cat([embedding, *(setting.dim + (mean - mean[0]).roll(turn) for turn, mean in enumerate(means))])
    centre = Centre.unknown(int(places.max()) + 1)
    may_balance = class_weight is None and e.objective == "single_label" and bool(e.unit_privacy)
    numbers = {
        "length": sqrt(1 + len(means)),
        "units": 0,
        "done": 0,
        "rounds": min(e.rounds.versions, e.privacy.participations) if e.privacy else e.rounds.versions,
        "logit_scale": setting.scale,
        "is_new": not e.start_from,
        "has_labels": e.objective == "multi_label",
        "is_balanced": class_weight == "balanced" or may_balance,
        "has_rare_class": False,
        "is_cautious": setting.has_text or bool(e.start_from),
    }
    return Solver(
        torch.cat([embedding, *means]), places, centre=centre.mean, doubt=centre.doubt,
        shares=torch.zeros(len(setting.texts) - (e.objective == "multi_label")),
        **{name: torch.tensor([float(number)]) for name, number in numbers.items()},
    )  # fmt: skip


def form(model: Tensors) -> Tensors:
    """Return the sums of all rounds. Those that a round does not need are zero, which costs no privacy."""
    rows = len(model["weight"])
    width = len(model[SOLVER + "centre"]) + 1
    shapes = {OFFSETS: (MOST_CENTRING, width), CLASSES: (rows,), GRADIENT: (rows, width), COUNT: (1,)}
    return {name: torch.empty(shape, device="meta") for name, shape in shapes.items()}


@torch.no_grad()
def update(client: Client, model: nn.Module) -> Tensors:
    """Return an owner's sums for the round that the incoming model has reached, in float64."""
    solver = Solver.of(client.incoming)
    x = client.train.x
    groups = client.groups
    sums = {name: x.new_zeros(t.shape).double() for name, t in form(client.incoming).items()}
    points = solver.points(x)
    shares = unit_shares(x, groups)
    if solver.done < solver.centring:
        weight = solver.classes_weight
        sums[OFFSETS][int(solver.done)] = _rest(weight) * clipped_sum(shares, solver.estimate.rows(points), groups)[0]
    else:
        weight = solver.recount_weight
        errors = _errors(client, solver, model(x))
        rows = ALONG * solver.estimate.offsets(points)
        gradient = clipped_sum(errors, functional.pad(rows, (0, 1), value=BIAS), groups)
        sums[GRADIENT][: len(gradient)] = _rest(hypot(COUNT_WEIGHT, weight)) * gradient
        sums[COUNT] += COUNT_WEIGHT * (len(x) if groups is None else len(torch.unique(groups)))
    has = _has(client.train.y, len(solver.shares))
    sums[CLASSES][: has.shape[1]] = weight * clipped_sum(shares, has, groups)[0]
    return sums


def _rest(weight: float) -> float:
    """What a unit may add to one sum, if it adds this norm to another."""
    return sqrt(1 - weight**2)


def _has(y: torch.Tensor, classes: int) -> torch.Tensor:
    """1 for each class of an image, and else 0: (N, K)."""
    return (functional.one_hot(y, classes) if y.dim() == 1 else y == PRESENT).float()


def _errors(client: Client, solver: Solver, logits: torch.Tensor) -> torch.Tensor:
    """The gradient of each image's loss by its logits, in clipping norms: (N, K).

    Logit adjustment balances the classes (Menon et al., arXiv 2007.07314). Weights would waste signal.
    """
    privacy = client.setting.experiment.privacy
    y = client.train.y
    prior = solver.prior if solver.is_balanced else 0.0
    if y.dim() == 1:
        errors = (logits + ADJUSTMENT * prior).softmax(dim=1) - _has(y, logits.shape[1])
    else:
        errors = ((log_odds(logits) + LABEL_ADJUSTMENT * prior).sigmoid() - _has(y, y.shape[1])) * (y.int() != UNKNOWN)
    return errors / (privacy.clip if privacy else UNIT_CLIP)


def merge(state: State, sums: Tensors, step: float, class_weight: ClassWeight) -> State:
    """Return the state after a round. step: a factor for the step size."""
    model = state.tensors[ALL]
    server = state.server
    sums = {name: t.float() for name, t in sums.items()}
    solver = Solver.of(model)
    noise = float(sums.get(NOISE, 0.0))
    if solver.done < solver.centring:
        solver = _centred(solver, sums, noise, class_weight)
    else:
        more = (sums[COUNT] - 2 * noise) / COUNT_WEIGHT  # an owner that came late must not make the steps too long
        solver = replace(solver, units=solver.units.maximum(more))
        solver = _recounted(solver, sums[CLASSES], noise) if solver.has_rare_class else solver
        gradient = _gradient(solver, sums[GRADIENT])
        model, server = _descended(model, server, solver, gradient, noise=noise, step=step)
    solver = replace(solver, done=solver.done + 1)
    if solver.done == solver.centring and solver.is_new and not solver.needs_evidence(noise):
        model = model | _centred_head(model["weight"], solver)
    return replace(state, tensors={ALL: model | solver.tensors()}, server=server)


def _descended(
    model: Tensors, server: Tensors, solver: Solver, gradient: torch.Tensor, *, noise: float, step: float
) -> tuple[Tensors, Tensors]:
    """The model and the server's state after a step."""
    velocity = MOMENTUM * server.get(VELOCITY, 0.0) + (1 - MOMENTUM) * gradient
    move = -step * solver.step_size(noise) * velocity
    if not solver.needs_evidence(noise):
        return _moved(model, solver, solver.trust(noise) * move), {VELOCITY: velocity}
    texts = server.get(TEXTS, model["weight"])
    before = Evidence.of(server)
    telling = _beyond_texts(gradient, texts) if solver.has_rare_class else gradient
    after = before.added(telling, noise, solver.erring_units, _gradient(solver, texts))
    model = _turned(model, solver, texts, after.trust - before.trust)
    least = WITHOUT_EVIDENCE * solver.trust(noise)
    trust = before.trust.clamp(min=least)  # the turn already mends what this gradient shows
    return _moved(model, solver, trust * move), {VELOCITY: velocity, TEXTS: texts} | after.tensors()


def _beyond_texts(gradient: torch.Tensor, texts: torch.Tensor) -> torch.Tensor:
    """Without the biases and the texts' directions. Balancing pulls at these even if zero-shot is the best model."""
    known = functional.pad(texts, (0, gradient.shape[1] - 1 - texts.shape[1]))
    on_points = gradient[:, :-1]
    return functional.pad(on_points - on_points @ torch.linalg.pinv(known) @ known, (0, 1))


def _turned(model: Tensors, solver: Solver, texts: torch.Tensor, share: torch.Tensor) -> Tensors:
    """Add a share of the way from plain zero-shot to the centred one."""
    centred = _centred_head(texts, solver)
    weight = model["weight"] + share * (centred["weight"] - texts)
    return model | {"weight": weight, "bias": model["bias"] + share * centred["bias"]}


def _centred(solver: Solver, sums: Tensors, noise: float, class_weight: ClassWeight) -> Solver:
    rest = _rest(solver.classes_weight)
    weight = solver.classes_weight
    total = sums[OFFSETS][int(solver.done)] / rest
    centre = solver.estimate.moved(total, noise / rest)
    units = max(units_in(total, noise / rest), 1.0)
    solver = replace(solver, centre=centre.mean, doubt=centre.doubt, units=solver.units.clamp(min=units))
    if not weight:
        return solver
    shares = solver.shares + sums[CLASSES][: len(solver.shares)] / (weight * units * solver.centring)
    deviation = max(noise / weight / sqrt(solver.centring), 1.0) / units
    return _counted(replace(solver, shares=shares), deviation, class_weight)


def _counted(solver: Solver, deviation: float, class_weight: ClassWeight) -> Solver:
    """Decide whether a class is rare. deviation: of the noise in a share, after the last centring round.

    Counting blurs the centre, so without a `class_weight` it goes on only while a class looks rare.
    """
    is_last = bool(solver.done + 1 == solver.centring)
    margin = CLEARLY * deviation if is_last else 0.0
    is_rare = solver.shares.min().clamp(min=0) + margin < RARE * (solver.shares.max() - margin)
    if class_weight is None:
        solver = replace(solver, is_balanced=solver.is_balanced * is_rare)
    if not is_last:
        return solver
    least = min(deviation, 0.5)  # a share that is lost in the noise must not make its logit huge
    has_rare_class = solver.is_balanced * (1 - solver.has_labels) * is_rare
    return replace(solver, shares=solver.shares.clamp(least, 1 - least), has_rare_class=has_rare_class)


def _recounted(solver: Solver, total: torch.Tensor, noise: float) -> Solver:
    """Follow the later counts of the classes, because one may have looked rare only while its owner was missing."""
    per_unit = 1 / (solver.recount_weight * float(solver.units))
    shares = solver.shares.lerp(per_unit * total, RECOUNT_GAIN)
    least = min(max(per_unit * noise * sqrt(RECOUNT_GAIN / (2 - RECOUNT_GAIN)), 1 / float(solver.units)), 0.5)
    return replace(solver, shares=shares.clamp(least, 1 - least))


def _centred_head(texts: torch.Tensor, solver: Solver) -> Tensors:
    """Zero-shot on centred features."""
    weight = ZERO_SHOT * solver.estimate.radius * texts
    bias = -solver.length * weight @ solver.centre[: weight.shape[1]]
    if solver.has_labels and not solver.is_balanced:
        bias[:-1] += solver.prior / solver.logit_scale
    return {"weight": weight, "bias": bias}


def _gradient(solver: Solver, total: torch.Tensor) -> torch.Tensor:
    """Without what can only be noise: the row of the neutral text, or what all classes share."""
    return functional.pad(total[:-1], (0, 0, 0, 1)) if solver.has_labels else total - total.mean(dim=0)


def _moved(model: Tensors, solver: Solver, step: torch.Tensor) -> Tensors:
    """Add a step (K, W + 1) on the rows. The head on the embedding stays centred, because it may be used alone."""
    step = step / solver.logit_scale
    dim = model["weight"].shape[1]
    on_points = ALONG * step[:, :-1] / solver.estimate.radius
    weight = on_points[:, solver.places.long()] / solver.length
    shifts = on_points * solver.centre
    changes = {"weight": weight[:, :dim], "bias": BIAS * step[:, -1] - shifts[:, :dim].sum(dim=1)}
    if INNER + "weight" in model:
        inner = torch.zeros_like(model[INNER + "weight"]).index_copy(1, solver.columns[dim:].long(), weight[:, dim:])
        changes |= {INNER + "weight": inner, INNER + "bias": -shifts[:, dim:].sum(dim=1)}
    return model | {name: model[name] + change for name, change in changes.items()}
