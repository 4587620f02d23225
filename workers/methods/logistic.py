"""Logistic regression over the images of all clients, by ADMM on sums (see `_admm`).

Steps belong to images, so it does not matter who owns which. The targets of a client that is away stay as they are.

With `model.inner_blocks` a second solver works on the embedding and the statistics together. The head on the embedding
is trained all the same: it serves sites that took no part, and the owners too if it validates better.
"""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from itertools import product
from typing import Annotated, Literal

import structlog
import torch
from pydantic import Field
from torch import nn
from torch.nn import functional

from quorate.schemas.base import Frozen
from quorate.schemas.messages import ALL
from quorate.workers.adapters.linear import LinearHead
from quorate.workers.inference._familiar import first_outline, outline
from quorate.workers.method import _FAMILIAR, INNER, SOLVER, Client, Examples, Method, State, Traits, Update, added
from quorate.workers.methods import _admm, _class_means, _stand_ins
from quorate.workers.methods._admm import (  # noqa: F401  earlier releases had them all here
    BIAS_PENALTY,
    CHUNK,
    MIN_VARIANCE,
    NEWTON_STEPS,
    PRODUCTS,
    RELAXATION,
    ROUNDING,
    SCORES,
    TARGETS,
    Penalty,
    proximal_logits,
)
from quorate.workers.methods._moments import symmetric
from quorate.workers.setting import Setting
from quorate.workers.tensors import Tensors
from quorate.workers.training import accuracy

GRAM, COUNTS = "gram", "counts"
"""The sums that are sent once: the upper triangle of the embedding's Z^T Z, and the images per class."""
_INNER_GRAM = INNER + GRAM
"""Also sent once: such a triangle for each vector of statistics."""
START = "start"
"""The server tensor of each part with its head of version 0, which is the prior."""
MARKS = "marks"
"""A private tensor, beside TARGETS and SCORES: for each image a few numbers to recognise it by."""

MARK_LENGTH, MARK_TOLERANCE = 32, 0.02
"""Machines round features differently, so an image is recognised by the direction of its feature's first numbers."""

MAX_SUM = 1e12

log = structlog.get_logger()


class HeadWithCandidates(LinearHead):
    """The chosen head, and under `solver` what only training needs.

    candidates: (K, C, D + 1), heads with the bias last, in units of the logits. chosen: both penalties and the prior of
    the head. class_weights: (K,), of an image in the loss. logit_scale: the backbone's, for the server.
    """

    def __init__(self, texts: torch.Tensor, scale: float, count: int) -> None:
        super().__init__(texts, scale)
        self.solver = nn.Module()
        self.solver.register_buffer("candidates", torch.zeros(len(texts), count, texts.shape[1] + 1))
        self.solver.register_buffer("chosen", torch.zeros(3))
        self.solver.register_buffer("class_weights", torch.ones(len(texts)))
        self.solver.register_buffer("logit_scale", torch.tensor([scale]))


class _HeadWithStatistics(HeadWithCandidates):
    """The head on the embedding, plus under `inner_blocks` what the owners' model adds to it with the whole feature.

    solver.inner_blocks: the candidates of each part, and as `chosen` the penalty and the prior of the owners' model, or
    zeros if the head on the embedding validates better.
    """

    def __init__(self, texts: torch.Tensor, scale: float, count: int, inner: _admm.Solver) -> None:
        super().__init__(texts, scale, count)
        self.inner_blocks = nn.Module()
        self.inner_blocks.register_buffer("weight", torch.zeros(len(texts), sum(inner.widths)))
        self.inner_blocks.register_buffer("bias", torch.zeros(len(texts)))
        self.solver.inner_blocks = nn.ModuleList(nn.Module() for _ in inner.widths)
        self.solver.inner_blocks.register_buffer("chosen", torch.zeros(2))
        for part, shape in zip(self.solver.inner_blocks, inner.shapes(len(texts)), strict=True):
            part.register_buffer(_admm.CANDIDATES, torch.zeros(shape))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """The embedding and the statistics, each of length 1 -> logits (B, K)."""
        more = functional.linear(x, self.inner_blocks.get_buffer("weight"), self.inner_blocks.get_buffer("bias"))
        return super().forward(x[:, : self.weight.shape[1]]) + self.scale * more


class Logistic(Method):
    """Logistic regression as if all images were in one place, tuned within the run. The recommended method.

    It trains a linear head for each pair of a penalty and a weight of the zero-shot prior, all in the same rounds. Each
    version is the head with the best Brier score on the validation images of all clients.
    """

    when = (
        "Start here if each image has one class. It needs no tuning and about 20 rounds, whatever the owners or class "
        "names (docs/photos.md). It trains on the images that an owner had at its first update, so start a new run for "
        "new images. With `model.inner_blocks` it trains one model for the owners and one for visitors "
        "(docs/inner-blocks.md). Try `quorate run experiments/logistic.yaml`."
    )
    costs = (
        "Clients: one pass over their features per update; they keep one number for each image, class and candidate. "
        "The orchestrator: one linear system per penalty, which it factors again when a new client counts. With "
        "hundreds of classes, name fewer candidates."
    )
    sends = (
        "Up, once: the numbers of images per class, and the second moments of the features. Up, in each round and for "
        "each candidate: a weighted sum of the features per class, and one validation score. Somebody who has an image "
        "can tell from these sums whether it was trained on, and read its label. That is certain in a sum of a few "
        "hundred images. With more images it fades, but does not end, and with `model.inner_blocks` it fades more "
        "slowly. The sums also show about the mean feature of each class. With `secure_aggregation` the orchestrator "
        "sees the same, but only in sums over several clients. Privacy per image or group limits it. Down: the "
        "candidates."
    )
    paper = (
        "Goldstein et al., Unwrapping ADMM: Efficient Distributed Computing via Transpose Reduction, arXiv 1504.02147"
    )
    deviations = (
        "only the idea is from the paper; the steps for several classes are derived here",
        "clients may be late or absent",
        "the penalty pulls the head towards a multiple of zero-shot, and validation chooses both",
    )
    traits = Traits(
        lossy=False, discounted=False, aggregates=False, incremental=True, once=(GRAM, COUNTS, _INNER_GRAM),
        inner_blocks=True,
    )  # fmt: skip
    per_unit = "clipped_logistic"
    _has_outline = True

    class Params(Frozen):
        """The candidates. Without validation images the first penalty and the first prior are used.

        penalties: L2 penalties on the summed cross-entropy, as multiples of the features' total variance.
        whitened_penalties: L2 penalties on whitened features, which win if classes differ where features vary little.
        inner_penalties: as `penalties`, for the candidates that also use the statistics of `model.inner_blocks`.
        These all have the first prior.
        priors: weights of zero-shot, or of the model of `start_from`, in the head that the penalty pulls towards.
        class_weight: `balanced` gives each class the same total weight in training and validation. The adapter then
        shows the shares of the classes.
        """

        penalties: tuple[Annotated[float, Field(ge=1e-6, le=1e6)], ...] = Field(
            default=(0.03, 0.3, 0.003, 0.0003), min_length=1, max_length=16
        )
        whitened_penalties: tuple[Annotated[float, Field(gt=0, le=1e6)], ...] = Field(default=(10.0,), max_length=8)
        inner_penalties: tuple[Annotated[float, Field(ge=1e-6, le=1e6)], ...] = Field(
            default=(0.003, 0.03, 0.3, 0.0003), min_length=1, max_length=8
        )
        priors: tuple[Annotated[float, Field(ge=0, le=10)], ...] = Field(
            default=(0.5, 1.0, 0.0), min_length=1, max_length=8
        )
        class_weight: Literal["balanced"] | None = None

    params: Params

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.penalties = [*map(Penalty, params.penalties), *(Penalty(whitened=w) for w in params.whitened_penalties)]
        self.grid = list(product(self.penalties, params.priors))
        self._regressions: dict[str, _admm.Regression] = {}

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The head, which starts as zero-shot."""
        if not setting.statistics:
            return HeadWithCandidates(setting.texts, setting.scale, len(self.grid))
        _, inner = self._solvers((setting.dim, *setting.statistics))
        return _HeadWithStatistics(setting.texts, setting.scale, len(self.grid), inner)

    def init(self, setting: Setting) -> State:
        """Version 0, with room for the outline of the training images."""
        state = super().init(setting)
        more = first_outline(setting) if setting._flags else {}
        return replace(state, tensors={ALL: state.tensors[ALL] | more})

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The head, which does not need the outline."""
        return super().restore(setting, group, {n: t for n, t in tensors.items() if not n.startswith(_FAMILIAR)})

    def form(self, model: Tensors) -> Tensors:
        """The sums."""
        classes, widths = len(model["weight"]), _widths(model)
        first, *others = ((width + 1) * (width + 2) // 2 for width in widths)
        shapes: dict[str, tuple[int, ...]] = {GRAM: (first,), COUNTS: (classes,)}
        if others:
            shapes[_INNER_GRAM] = (len(others), others[0])
        for solver in self._solvers(widths):
            shapes |= dict(zip(solver.names(PRODUCTS), solver.shapes(classes), strict=True))
            shapes[solver.scores] = (len(solver.grid),)
        return {name: torch.empty(shape, device="meta") for name, shape in shapes.items()}

    def train(self, client: Client) -> Update:
        """Move the targets one step, score the candidates, and send how the client's sums have changed."""
        model, weights = client.incoming, client.incoming["solver.class_weights"]
        places, examples = _recognised(client.private.get(MARKS), client.train)
        sent = {} if client.private else _moments(examples, len(weights), _widths(model))
        private = dict(client.private) or {MARKS: _marks(examples)}
        for solver in self._solvers(_widths(model)):
            heads = _candidates(solver, model) if client.base else solver.first_heads(_start(solver, model))
            products, targets = solver.advance(heads, examples, places, weights, client.private)
            before = private.get(solver.scores, weights.new_zeros(len(solver.grid)))
            scores = solver.brier_scores(heads, client.val, weights) if client.base else before
            sent |= products | {solver.scores: scores - before}
            private |= targets | {solver.scores: scores}
        validation = accuracy(self.restore(client.setting, client.group, model), client.val)
        metrics = {"validation": validation} if len(client.val) else {}
        return Update(tensors=sent, weight=float(len(client.train)), metrics=metrics, private=private)

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """No moment exceeds the number of images, which is the last element of Z^T Z."""
        if any(t.abs().max() > MAX_SUM for t in update.values()):
            return f"a sum is above {MAX_SUM:g}"
        if GRAM not in update:
            return ""
        images, counts = float(update[GRAM][-1]), update[COUNTS].double()
        largest = max(float(update[name].abs().max()) for name in (GRAM, _INNER_GRAM) if name in update)
        if images < 1 or largest > 1.001 * images or counts.min() < 0 or counts.sum() > 1.001 * images:
            return f"these moments are impossible for {images:g} images"
        return ""

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Add the changes to the sums, fit each candidate to its targets, and choose the best."""
        model, widths = dict(state.tensors[ALL]), _widths(state.tensors[ALL])
        solvers = self._solvers(widths)
        is_first = START not in state.server
        sums = added(state.server | (_priors(solvers, model) if is_first else {}), folded[ALL])
        grams, starts = _grams(sums, widths), [[sums[name] for name in solver.names(START)] for solver in solvers]
        counts = sums[COUNTS].round()
        if any(name.startswith(_FAMILIAR) for name in model) and (is_first or not sums[GRAM].equal(state.server[GRAM])):
            model |= outline(grams)
        sums = _stand_ins.drawn(sums, counts, grams, starts)
        for solver in solvers:
            heads = solver.first_heads(_start(solver, model)) if is_first else _candidates(solver, model)
            sums = _stand_ins.advanced(sums, counts, solver, heads, model["solver.class_weights"])
        totals, grams = _stand_ins.included(sums, grams)
        for solver, start in zip(solvers, starts, strict=True):
            candidates = solver.fit(grams, totals, start)
            totals = _stand_ins.cautious(totals, solver)
            model |= {SOLVER + name: t for name, t in zip(solver.names(_admm.CANDIDATES), candidates, strict=True)}
        model |= _best_on_embedding(solvers[0], model, totals)
        if solvers[1:]:
            model |= _best_with_statistics(solvers[1], model, totals)
        weights = _balanced(_stand_ins.counted(sums, counts)) if self.params.class_weight else torch.ones(len(counts))
        return replace(state, tensors={ALL: model | {"solver.class_weights": weights}}, server=sums)

    def memory_of(self, earlier: State | None, places: Sequence[int], classes: int) -> Tensors:
        """The server's tensors at version 0, with which a run keeps the classes of the model that it starts from.

        earlier: the last state of that model's run, if it is stored. places: of its classes among those of this run.
        """
        server = earlier.server if earlier else {}
        if earlier and GRAM in server:
            server = _stand_ins.memory(server, server[COUNTS].round(), _means(earlier.tensors[ALL], server))
        known = {name: server[name] for name in (_stand_ins.EARLIER_COUNTS, _stand_ins.EARLIER_MEANS) if name in server}
        return _stand_ins.placed(known or {_stand_ins.EARLIER_COUNTS: torch.ones(len(places))}, places, classes)

    def _solvers(self, widths: tuple[int, ...]) -> list[_admm.Solver]:
        """The one on the embedding, and one on all parts of the feature if there are several."""
        solvers = [_admm.Solver(tuple(self.penalties), self.params.priors, widths[:1], "", self._regressions)]
        if widths[1:]:
            penalties = tuple(map(Penalty, self.params.inner_penalties))
            solvers.append(_admm.Solver(penalties, self.params.priors[:1], widths, INNER, self._regressions))
        return solvers


def _widths(model: Tensors) -> tuple[int, ...]:
    """Of the embedding, and of each vector of statistics."""
    parts = [name for name in model if name.startswith(SOLVER + INNER) and name.endswith(_admm.CANDIDATES)]
    statistics = (model[f"{SOLVER}{INNER}{part}.{_admm.CANDIDATES}"].shape[2] - 1 for part in range(1, len(parts)))
    return (model["weight"].shape[1], *statistics)


def _grams(sums: Tensors, widths: tuple[int, ...]) -> _admm.Parts:
    """Z^T Z of each part."""
    triangles = (sums[GRAM], *sums.get(_INNER_GRAM, ()))
    return [symmetric(triangle, width + 1) for triangle, width in zip(triangles, widths, strict=True)]


def _means(model: Tensors, sums: Tensors) -> torch.Tensor:
    """An estimate of each class's mean feature (K, sum of the widths), from the best candidates of a run."""
    grams, heads = _grams(sums, _widths(model)), [torch.cat([model["weight"], model["bias"][:, None]], dim=1)]
    for part in range(1, len(grams)):
        heads.append(model[f"{SOLVER}{INNER}{part}.{_admm.CANDIDATES}"][:, int(sums[INNER + SCORES].argmin())])
    counts = sums[COUNTS].round()
    return torch.cat([_class_means.from_own_images(*pair, counts) for pair in zip(heads, grams, strict=True)], dim=1)


def _candidates(solver: _admm.Solver, model: Tensors) -> _admm.Parts:
    return [model[SOLVER + name] for name in solver.names(_admm.CANDIDATES)]


def _start(solver: _admm.Solver, model: Tensors) -> _admm.Parts:
    """A head (K, D + 1) for each part of the solver. The mean of their logits is that of the model."""
    scale, head = model["solver.logit_scale"], torch.cat([model["weight"], model["bias"][:, None]], dim=1)
    if not solver.prefix:
        return [scale * head]
    heads = [functional.pad(weight, (0, 1)) for weight in torch.split(model[INNER + "weight"], list(solver.widths), 1)]
    heads[0] = heads[0] + head + functional.pad(model[INNER + "bias"][:, None], (solver.widths[0], 0))
    return [len(heads) * scale * part for part in heads]


def _priors(solvers: list[_admm.Solver], model: Tensors) -> Tensors:
    """The server's tensors before the first sum."""
    return {
        name: head.double()
        for solver in solvers
        for name, head in zip(solver.names(START), _start(solver, model), strict=True)
    }


def _best_on_embedding(solver: _admm.Solver, model: Tensors, sums: Tensors) -> Tensors:
    best = int(sums[solver.scores].argmin())
    head = model["solver.candidates"][:, best] / model["solver.logit_scale"]
    penalty, prior = solver.grid[best]
    return {
        "weight": head[:, :-1].contiguous(),
        "bias": head[:, -1].contiguous(),
        "solver.chosen": torch.tensor([penalty.plain, penalty.whitened, prior]),
    }


def _best_with_statistics(solver: _admm.Solver, model: Tensors, sums: Tensors) -> Tensors:
    """What makes the best such candidate out of the head on the embedding; zeros if that head validates better."""
    best = int(sums[solver.scores].argmin())
    heads = [part[:, best] / (len(solver.widths) * model["solver.logit_scale"]) for part in _candidates(solver, model)]
    weight = torch.cat([head[:, :-1] for head in heads], dim=1)
    weight[:, : solver.widths[0]] -= model["weight"]
    penalty, prior = solver.grid[best]
    tensors = {
        INNER + "weight": weight,
        INNER + "bias": torch.stack([head[:, -1] for head in heads]).sum(dim=0) - model["bias"],
        f"{SOLVER}{INNER}chosen": torch.tensor([penalty.plain, prior]),
    }
    is_better = sums[solver.scores][best] <= sums[SCORES].min()
    return tensors if is_better else {name: torch.zeros_like(t) for name, t in tensors.items()}


def _balanced(counts: torch.Tensor) -> torch.Tensor:
    """Weights that give each class the same total, and the average image 1."""
    counts = counts.round()
    return (counts.sum() / (counts.count_nonzero() * counts.clamp(min=1))).float()


def _moments(examples: Examples, classes: int, widths: tuple[int, ...]) -> Tensors:
    gram, *others = _admm.second_moments(examples, widths)
    moments = {GRAM: gram, COUNTS: functional.one_hot(examples.y, classes).sum(dim=0).float()}
    return moments | {_INNER_GRAM: torch.stack(others)} if others else moments


def _marks(examples: Examples) -> torch.Tensor:
    return torch.cat([functional.normalize(examples.x[:, :MARK_LENGTH], dim=1), examples.y[:, None]], dim=1)


def _recognised(marks: torch.Tensor | None, examples: Examples) -> tuple[torch.Tensor, Examples]:
    """The places of the marks whose images are still there, and these images. Without marks, all images."""
    present = _marks(examples)
    if marks is None or (marks.shape == present.shape and (marks - present).norm(dim=1).max() <= MARK_TOLERANCE):
        return torch.arange(len(present)).to(present.device), examples
    from scipy.spatial import KDTree  # noqa: PLC0415  (slow to import, and rarely needed)

    _, found = KDTree(present.cpu().numpy()).query(marks.cpu().numpy(), distance_upper_bound=MARK_TOLERANCE)
    nearest = torch.from_numpy(found).to(marks.device)
    places = (nearest < len(present)).nonzero()[:, 0]
    if len(places) < len(present):
        log.warning("new images are not trained on until the next run", images=len(present) - len(places))
    return places, Examples(examples.x[nearest[places]], examples.y[nearest[places]])
