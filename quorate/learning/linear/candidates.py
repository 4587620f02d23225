"""The model of `logistic`: its candidates, and the head that is chosen among them."""

from collections.abc import Sequence

import torch
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.learning.adapters.linear import LinearHead
from quorate.learning.linear import admm
from quorate.learning.linear.folds import CHOICES, next_fold
from quorate.learning.linear.model_tensors import NONE, Chosen, ModelTensors
from quorate.learning.method import INNER, SOLVER
from quorate.schemas.splits import FOLDS


class HeadWithCandidates(LinearHead):
    """The chosen head, and under `solver` what only training needs.

    candidates: (K, C, D + 1), heads with the bias last, in units of the logits. chosen: both penalties and the prior of
    the head. class_weights: of an image in the loss. logit_scale: the backbone's, for the server.
    fold_choices: with `has_folds`, the `Chosen` of each fold.
    has_labels: the last text is the neutral one of several labels, which has no candidates.
    """

    def __init__(
        self, texts: torch.Tensor, scale: float, count: int, *, has_folds: bool = False, has_labels: bool = False
    ) -> None:
        super().__init__(texts, scale)
        weights = torch.ones(len(texts) - 1, 2) if has_labels else torch.ones(len(texts))
        self.solver = nn.Module()
        self.solver.register_buffer("candidates", torch.zeros(len(weights), count, texts.shape[1] + 1))
        self.solver.register_buffer("chosen", torch.zeros(3))
        self.solver.register_buffer("class_weights", weights)
        self.solver.register_buffer("logit_scale", torch.tensor([scale]))
        if has_folds:
            self.solver.register_buffer(CHOICES.removeprefix(SOLVER), torch.full((FOLDS, 2), float(NONE)))


class HeadWithStatistics(HeadWithCandidates):
    """The head on the embedding, plus under `inner_blocks` what the owners' model adds to it with the whole feature.

    solver.inner_blocks: the candidates of each part, and as `chosen` the penalty and the prior of the owners' model, or
    zeros if the head on the embedding validates better.
    """

    def __init__(
        self, texts: torch.Tensor, scale: float, count: int, inner: admm.Solver, *, has_labels: bool = False
    ) -> None:
        super().__init__(texts, scale, count, has_folds=inner.models > 1, has_labels=has_labels)
        self.inner_blocks = nn.Module()
        self.inner_blocks.register_buffer("weight", torch.zeros(len(texts), sum(inner.widths)))
        self.inner_blocks.register_buffer("bias", torch.zeros(len(texts)))
        self.solver.inner_blocks = nn.ModuleList(nn.Module() for _ in inner.widths)
        self.solver.inner_blocks.register_buffer("chosen", torch.zeros(2))
        for part, shape in zip(self.solver.inner_blocks, inner.shapes(len(texts) - has_labels), strict=True):
            part.register_buffer(admm.CANDIDATES, torch.zeros(shape))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        """The embedding and the statistics, each of length 1 -> logits (B, K)."""
        more = functional.linear(x, self.inner_blocks.get_buffer("weight"), self.inner_blocks.get_buffer("bias"))
        return super().forward(x[:, : self.weight.shape[1]]) + self.scale * more


def starts(solver: admm.Solver, model: ModelTensors) -> admm.Parts:
    """Of each part, the heads of version 0 for all models of a solver: (K * M, D + 1), class by class."""
    models = [model.all, *(model.at_start((fold, next_fold(fold))) for fold in range(solver.models - 1))]
    parts = zip(*(_start(solver, ModelTensors(one)) for one in models), strict=True)
    return [torch.stack(heads, dim=1).flatten(0, 1) for heads in parts]


def _start(solver: admm.Solver, model: ModelTensors) -> admm.Parts:
    """A head (K, D + 1) for each part of the solver. The mean of their logits is that of the model."""
    if not solver.prefix:
        return [model.logit_scale * model.head]
    more = model.head_under(INNER)
    heads = [functional.pad(part, (0, 1)) for part in torch.split(more[:, :-1], list(solver.widths), dim=1)]
    heads[0] = heads[0] + model.head + functional.pad(more[:, -1:], (solver.widths[0], 0))
    return [len(heads) * model.logit_scale * part for part in heads]


def keeping_labels(
    fitted: admm.Parts, start: admm.Parts, counts: torch.Tensor, earlier: torch.Tensor | None
) -> admm.Parts:
    """Return the candidates, with the head of version 0 for each label that the images cannot teach.

    That is a label that is unknown in all of them, or an earlier model's label that none has or none lacks.
    start: as `starts` returns it. counts: (K, 2). earlier: (K,), above 0 for the labels of the model of `start_from`.
    """
    is_kept = counts.sum(dim=1) == 0
    if earlier is not None:
        is_kept |= (earlier > 0) & (counts.amin(dim=1) == 0)
    of_models = (head.float().view(len(counts), -1, head.shape[1]) for head in start)
    return [
        torch.where(is_kept[:, None, None], heads.repeat_interleave(part.shape[1] // heads.shape[1], dim=1), part)
        for part, heads in zip(fitted, of_models, strict=True)
    ]


def choices(solvers: Sequence[admm.Solver], sums: Tensors) -> list[Chosen]:
    """The candidates with the lowest scores: for the delivered model, and then for each fold if there are folds."""
    first, *others = (sums[solver.scores].view(solver.models, -1) for solver in solvers)
    found = [Chosen(int(scores.argmin()), NONE) for scores in first]
    for scores in others:
        is_better = scores.amin(dim=1) <= first.amin(dim=1)
        places = torch.where(is_better, scores.argmin(dim=1), NONE).tolist()
        found = [Chosen(chosen.embedding, inner) for chosen, inner in zip(found, places, strict=True)]
    return found


def with_head(solvers: Sequence[admm.Solver], model: Tensors, chosen: Chosen, models: Sequence[int]) -> Tensors:
    """The model whose head is the mean of the chosen candidates of some models (see `folds`)."""
    view = ModelTensors(model)
    (head,) = _mean_heads(solvers[0], view, chosen.embedding, models)
    penalty, prior = solvers[0].grid[chosen.embedding]
    model = model | view.stored("", head) | {SOLVER + "chosen": torch.tensor([penalty.plain, penalty.whitened, prior])}
    return model | _addition(solvers[1], ModelTensors(model), chosen.inner, models) if solvers[1:] else model


def _addition(solver: admm.Solver, model: ModelTensors, place: int, models: Sequence[int]) -> Tensors:
    """What makes a candidate on all parts out of the head on the embedding; zeros for NONE."""
    chosen = f"{SOLVER}{INNER}chosen"
    if place == NONE:
        return {name: torch.zeros_like(model.all[name]) for name in (INNER + "weight", INNER + "bias", chosen)}
    heads = _mean_heads(solver, model, place, models)
    weight = torch.cat([head[:, :-1] for head in heads], dim=1)
    weight[:, : solver.widths[0]] -= model.head[:, :-1]
    bias = torch.stack([head[:, -1] for head in heads]).sum(dim=0) - model.head[:, -1]
    penalty, prior = solver.grid[place]
    more = model.stored(INNER, torch.cat([weight, bias[:, None]], dim=1))
    return more | {chosen: torch.tensor([penalty.plain, prior])}


def _mean_heads(solver: admm.Solver, model: ModelTensors, place: int, models: Sequence[int]) -> admm.Parts:
    """Each part's share (K, D + 1) in the head, as a mean over the models."""
    places = [number * len(solver.grid) + place for number in models]
    scale = len(solver.widths) * model.logit_scale
    return [part[:, places].mean(dim=1) / scale for part in model.candidates(solver)]
