"""Logistic regression over the images of all clients, by ADMM on sums (see `admm`).

Steps belong to images, so it does not matter who owns which. The targets of a client that is away stay as they are.

With `model.inner_blocks` a second solver works on the embedding and the statistics together. The head on the embedding
is trained all the same: it serves sites that took no part, and the owners too if it validates better.

With `use_all_labels` each solver also trains the models of cross-validation (see `learning.linear.folds`).

With inner blocks, weak penalties usually win, and they converge slowly. So such a run with a tolerance takes steps
three times as long (`rounds.server_lr`). Other runs do not, because strong penalties converge more slowly with long
steps: the sample icons lose two points after five rounds.

On multi-label data, all labels share Z^T Z, and the Brier score over all labels chooses one candidate for them.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import product
from typing import Annotated, Literal

import structlog
import torch
from pydantic import Field
from torch import nn
from torch.nn import functional

from quorate.compute.tensors import Tensors
from quorate.data.encoding.half_features import embedding, in_chunks
from quorate.learning.inference._familiar import first_outline, outline
from quorate.learning.linear import admm, class_means, losses, moments, stand_ins
from quorate.learning.linear.admm import (
    PRODUCTS,
    SCORES,
    Penalty,
)
from quorate.learning.linear.candidates import (
    HeadWithCandidates,
    HeadWithStatistics,
    choices,
    keeping_labels,
    starts,
    with_head,
)
from quorate.learning.linear.folds import CHOICES, MODELS, NO_FOLD, VALIDATION, models_without
from quorate.learning.linear.model_tensors import CLASS_WEIGHTS, NONE, Chosen, ModelTensors
from quorate.learning.linear.moments import COUNTS, GRAM
from quorate.learning.method import INNER, SOLVER, Client, Examples, Method, State, Traits, Update, added
from quorate.learning.setting import Setting
from quorate.learning.training import accuracy
from quorate.learning.unused_params import unused
from quorate.schemas.base import Frozen
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.method_profile import MethodProfile

START = "start"
"""The server tensor of each part with its head of version 0, which is the prior."""
MARKS = "marks"
"""A private tensor, beside TARGETS and SCORES: for each image a few numbers to recognise it by."""
FOLD_OF = "folds"
"""A private tensor: the fold of each of these images."""

MARK_LENGTH, MARK_TOLERANCE = 32, 0.02
"""Machines round features differently, so an image is recognised by the direction of its feature's first numbers."""

MAX_SUM = 1e12

log = structlog.get_logger()


class Logistic(Method):
    """Logistic regression as if all images were in one place, tuned within the run. The recommended method.

    It trains a linear probe for each pair of a penalty and a weight of the zero-shot prior, all in the same rounds.
    Each version is the probe with the best Brier score on the validation images of all owners.
    """

    when = (
        "Start here, for single-label or multi-label data (docs/data.md). It needs no tuning and few rounds, even with "
        "non-IID data (docs/photos.md). It trains on the images that an owner had at its first update, so start a new "
        "run for new images. With `model.inner_blocks` it trains one model for the owners and one for new owners, who "
        "took no part (docs/accuracy.md). Try `quorate run starter`."
    )
    costs = (
        "Owners: one pass over their features per update; they keep one number for each image, class and candidate. "
        "The orchestrator: one linear system per penalty, which it factors again when a new owner joins. With "
        "hundreds of classes, name fewer candidates."
    )
    sends = (
        "Up, once: the numbers of images per class, or with and without each label, and the second moments of the "
        "features. Up, in each round and for each candidate: a weighted sum of the features per class, and one "
        "validation score. Somebody who has an image "
        "can tell from these sums whether it was trained on, and read its label. That is certain in a sum of a few "
        "hundred images. With more images it fades, but does not end, and with `model.inner_blocks` it fades more "
        "slowly. The sums also show about the mean feature of each class. With `use_all_labels` they are six times "
        "as many, and show the same for each fifth of the images. With `secure_aggregation` the orchestrator "
        "sees the same in sums over several owners, which can still single one out. Privacy per image or group limits "
        "it. Down: the candidates."
    )
    paper = (
        "Goldstein et al., Unwrapping ADMM: Efficient Distributed Computing via Transpose Reduction, arXiv 1504.02147"
    )
    deviations = (
        "only the idea is from the paper; the steps for several classes are derived here",
        "owners may be late or absent",
        "the penalty pulls the head towards a multiple of zero-shot, and validation chooses both",
    )
    profile = MethodProfile(
        settings={"rounds.tolerance": 0.05, "rounds.min_updates": 3},
        zero_shot_share=0.5,
        is_solver=True,
        sends_sums=True,
        tunes_by_validation=True,
        private_form="clipped_logistic",
        adapter="linear",
    )
    traits = Traits(
        lossy=False, discounted=False, aggregates=False, incremental=True, inner_blocks=True, cross_validates=True,
        once=moments.NAMES,
        fast_server_lr=3.0, objectives=("single_label", "multi_label"),
    )  # fmt: skip
    _has_outline = True
    _takes_chunks = True

    class Params(Frozen):
        """The candidates. Without validation images the first penalty and the first prior are used.

        penalties: L2 penalties on the summed cross-entropy, as multiples of the features' total variance.
        whitened_penalties: L2 penalties on whitened features, which win if classes differ where features vary little.
        inner_penalties: as `penalties`, for the candidates that also use the statistics of `model.inner_blocks`.
        These all have the first prior.
        priors: weights of zero-shot, or of the model of `start_from`, in the head that the penalty pulls towards.
        class_weight: `balanced` gives each class the same total weight in training and validation; on multi-label
        data, the images with a label and those without it. The adapter then shows the shares of the classes.
        Null is `none`, except that a private run balances if its noisy counts show a rare class.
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
        class_weight: Literal["none", "balanced"] | None = None

    params: Params

    def __init__(self, params: Params) -> None:
        super().__init__(params)
        self.penalties = [*map(Penalty, params.penalties), *(Penalty(whitened=w) for w in params.whitened_penalties)]
        self.grid = list(product(self.penalties, params.priors))
        self._regressions: dict[str, admm.Regression] = {}
        self._grams = moments.LastGrams()

    def param_warnings(self, experiment: Experiment) -> Iterator[str]:
        """Of `inner_penalties`."""
        if not experiment.model.inner_blocks:
            yield from unused(self.params, "inner_penalties", because="model.inner_blocks is off")

    def build(self, setting: Setting, group: str, generator: torch.Generator) -> nn.Module:
        """The head, which starts as zero-shot."""
        has_folds, has_labels = setting.experiment.use_all_labels, setting.experiment.objective == "multi_label"
        first, *inner = self._solvers((setting.dim, *setting.statistics), MODELS if has_folds else 1)
        if not inner:
            return HeadWithCandidates(
                setting.texts, setting.scale, first.count, has_folds=has_folds, has_labels=has_labels
            )
        return HeadWithStatistics(setting.texts, setting.scale, first.count, inner[0], has_labels=has_labels)

    def init(self, setting: Setting) -> State:
        """Version 0, with room for the outline of the training images."""
        state = super().init(setting)
        more = first_outline(setting) if setting._flags else {}
        return replace(state, tensors={ALL: state.tensors[ALL] | more})

    def restore(self, setting: Setting, group: str, tensors: Tensors) -> nn.Module:
        """The head, which does not need the outline."""
        model = ModelTensors(tensors)
        setting = replace(setting, experiment=setting.experiment.with_all_labels(model.has_folds))
        return super().restore(setting, group, model.of_module())

    def without(self, model: Tensors, folds: Sequence[int], *, tuned: bool = True) -> Tensors:
        """The mean of the models that leave out these folds. Untuned, it is made of their first candidates."""
        view = ModelTensors(model)
        if (chosen := view.chosen(folds[0])).embedding == NONE:
            return view.at_start(folds)
        return with_head(self._solvers_of(view), model, chosen if tuned else Chosen(0, 0), models_without(folds))

    def form(self, model: Tensors) -> Tensors:
        """The sums."""
        view = ModelTensors(model)
        shapes = moments.shapes(view)
        for solver in self._solvers_of(view):
            shapes |= dict(zip(solver.names(PRODUCTS), solver.shapes(len(view.class_weights)), strict=True))
            shapes[solver.scores] = (solver.count,)
        return {name: torch.empty(shape, device="meta") for name, shape in shapes.items()}

    def train(self, client: Client) -> Update:
        """Move the targets one step, score the candidates, and send how the client's sums have changed."""
        model = ModelTensors(client.incoming)
        weights = model.class_weights
        dtype = client.update_dtype
        places, examples = _recognised(client.private.get(MARKS), client.train, client.setting.dim)
        private = dict(client.private) or _first_private(client)
        folds = private[FOLD_OF].long() if FOLD_OF in private else None
        sent = {} if client.private else moments.of_images(examples, model, folds, dtype)
        for solver in self._solvers_of(model):
            heads = model.candidates(solver) if client.base else solver.first_heads(starts(solver, model))
            step = solver.advance(heads, examples, places, weights, client.private, folds=folds, dtype=dtype)
            before = private.get(solver.scores, weights.new_zeros(solver.count))
            own_folds = None if folds is None else folds[places]
            scores = _scores(solver, heads, client, step.errors, own_folds) if client.base else before
            sent |= step.products | {solver.scores: scores - before}
            private |= step.targets | {solver.scores: scores}
        validation = accuracy(self.restore(client.setting, client.group, model.all), client.val)
        metrics = {"validation": validation} if len(client.val) else {}
        return Update(tensors=sent, weight=float(len(client.train)), metrics=metrics, private=private)

    def implausible(self, update: Tensors, model: Tensors) -> str:
        """No sum is huge, and no moment exceeds the number of images."""
        if any(t.abs().max() > MAX_SUM for t in update.values()):
            return f"a sum is above {MAX_SUM:g}"
        return moments.implausible(update)

    def merge(self, state: State, folded: Mapping[str, Tensors], server_lr: float) -> State:
        """Add the changes to the sums, fit each candidate to its targets, and choose the best.

        server_lr lengthens ADMM's steps, and leaves its fixed point alone. It reaches the clients in the class weights.
        """
        old, model = ModelTensors(state.tensors[ALL]), ModelTensors(state.tensors[ALL]).without_left_out()
        solvers, is_first = self._solvers_of(old), START not in state.server
        sums = added(state.server | (_priors(solvers, old) if is_first else {}), folded[ALL])
        grams = self._grams.of(sums, old.widths)
        if old.has_outline and (is_first or not sums[GRAM].equal(state.server[GRAM])):
            model |= outline(moments.outlined(grams, sums))
        counts = sums[COUNTS].round()
        if not old.has_several_labels:
            sums = _with_stand_ins(sums, solvers, old, grams, is_first=is_first)
            counts = stand_ins.counted(sums, counts)
        totals, grams = stand_ins.included(sums, grams)
        for solver in solvers:
            start = [sums[name] for name in solver.names(START)]
            fitted = solver.fit(grams, totals, start, server_lr)
            if old.has_several_labels:
                fitted = keeping_labels(fitted, start, counts, sums.get(stand_ins.EARLIER_COUNTS))
            totals = stand_ins.cautious(totals, solver)
            model |= {SOLVER + name: t for name, t in zip(solver.names(admm.CANDIDATES), fitted, strict=True)}
        delivered, *of_folds = choices(solvers, totals)
        model = with_head(solvers, model, delivered, [0])
        if of_folds:
            model[CHOICES] = torch.tensor(of_folds, dtype=torch.float32)
        weights = losses.balanced(counts) if self.params.class_weight == "balanced" else torch.ones(counts.shape)
        return replace(state, tensors={ALL: model | {CLASS_WEIGHTS: server_lr * weights}}, server=sums)

    def model_change(self, before: State, after: State) -> float:
        """How far the average candidate has turned, in the solver where that is most. No score has a part in it.

        It counts for more in a large set (`admm.precision_for`).
        The candidates of version 0 are their priors. One that is zero has no direction, and does not count.
        With guessed stand-ins it is the largest possible change, so that the run makes all its versions: the
        candidates then turn little while the classes still trade places.
        """
        if stand_ins.are_guessed(after.server):
            return 1.0
        old, new = ModelTensors(before.tensors[ALL]), ModelTensors(after.tensors[ALL])
        grams = self._grams.of(after.server, new.widths)
        changes, is_first = [], START not in before.server
        for solver in self._solvers_of(new):
            heads = solver.first_heads(starts(solver, old)) if is_first else old.candidates(solver)
            angles = admm.turned(heads, new.candidates(solver), grams, are_labels=new.has_several_labels)
            changes.append(float((angles[angles < 1] if is_first else angles).mean().nan_to_num()))
        return max(changes) * admm.precision_for(grams[0])

    def memory_of(self, earlier: State | None, places: Sequence[int | None], classes: int) -> Tensors:
        """The server's tensors at version 0, with which a run keeps the classes of the model that it starts from.

        earlier: the last state of that model's run, if it is stored. places: as in `stand_ins.placed`.
        """
        server = earlier.server if earlier else {}
        if earlier and GRAM in server:
            means = _means(ModelTensors(earlier.tensors[ALL]), server)
            server = stand_ins.memory(server, server[COUNTS].round(), means)
        known = {name: server[name] for name in (stand_ins.EARLIER_COUNTS, stand_ins.EARLIER_MEANS) if name in server}
        return stand_ins.placed(known or {stand_ins.EARLIER_COUNTS: torch.ones(len(places))}, places, classes)

    def _solvers_of(self, model: ModelTensors) -> list[admm.Solver]:
        return self._solvers(model.widths, model.models)

    def _solvers(self, widths: tuple[int, ...], models: int = 1) -> list[admm.Solver]:
        """The one on the embedding, and one on all parts of the feature if there are several."""
        solvers = [admm.Solver(tuple(self.penalties), self.params.priors, widths[:1], "", self._regressions, models)]
        if widths[1:]:
            penalties = tuple(map(Penalty, self.params.inner_penalties))
            solvers.append(admm.Solver(penalties, self.params.priors[:1], widths, INNER, self._regressions, models))
        return solvers


def _means(model: ModelTensors, sums: Tensors) -> torch.Tensor:
    """An estimate of each class's mean feature (K, sum of the widths), from the best candidates of a run."""
    grams, heads = moments.grams(sums, model.widths), [model.head]
    for part in range(1, len(grams)):
        best = int(sums[INNER + SCORES].view(model.models, -1)[0].argmin())
        heads.append(model.all[f"{SOLVER}{INNER}{part}.{admm.CANDIDATES}"][:, best])
    counts = sums[COUNTS].round()
    return torch.cat([class_means.from_own_images(*pair, counts) for pair in zip(heads, grams, strict=True)], dim=1)


def _priors(solvers: list[admm.Solver], model: ModelTensors) -> Tensors:
    """The server's tensors before the first sum."""
    return {
        name: head.double()
        for solver in solvers
        for name, head in zip(solver.names(START), starts(solver, model), strict=True)
    }


def _with_stand_ins(
    sums: Tensors, solvers: list[admm.Solver], model: ModelTensors, grams: admm.Parts, *, is_first: bool
) -> Tensors:
    """The server's tensors after a step of the stand-ins, for the earlier classes that need some."""
    counts = sums[COUNTS].round()
    priors = [[sums[name][:: model.models] for name in solver.names(START)] for solver in solvers]
    sums = stand_ins.drawn(sums, counts, grams, priors)
    for solver in solvers:
        heads = solver.first_heads(starts(solver, model)) if is_first else model.candidates(solver)
        sums = stand_ins.advanced(sums, counts, solver, heads, model.class_weights)
    return sums


def _first_private(client: Client) -> Tensors:
    """What a client keeps of its images. At a site that keeps its split, none is in a fold."""
    marks = {MARKS: _marks(client.train, client.setting.dim)}
    if not ModelTensors(client.incoming).has_folds:
        return marks
    folds = _same_fold(client.train, NO_FOLD) if client.folds is None else client.folds
    return marks | {FOLD_OF: folds.float()}


def _scores(
    solver: admm.Solver, heads: admm.Parts, client: Client, errors: torch.Tensor, folds: torch.Tensor | None
) -> torch.Tensor:
    """Of the candidates, on the validation images and on the folds that they leave out. errors: on these folds."""
    weights = ModelTensors(client.incoming).class_weights.to(client.update_dtype)
    of_validation = solver.brier_errors(heads, client.val, weights)
    if folds is None:
        return of_validation.sum(dim=0)
    return solver.voted(of_validation, _same_fold(client.val, VALIDATION)) + solver.voted(errors, folds)


def _same_fold(examples: Examples, fold: int) -> torch.Tensor:
    return examples.y.new_full((len(examples),), fold, dtype=torch.int64)


def _marks(examples: Examples, dim: int) -> torch.Tensor:
    """dim: of the embedding."""
    features = embedding(examples.x, dim) if dim >= MARK_LENGTH else examples.x
    beginnings = torch.cat([x[:, :MARK_LENGTH].clone() for x in in_chunks(features)])
    return torch.column_stack([functional.normalize(beginnings, dim=1), examples.y])


def _recognised(marks: torch.Tensor | None, examples: Examples, dim: int) -> tuple[torch.Tensor, Examples]:
    """The places of the marks whose images are still there, and these images. Without marks, all images."""
    present = _marks(examples, dim)
    if marks is None or (marks.shape == present.shape and (marks - present).norm(dim=1).max() <= MARK_TOLERANCE):
        return torch.arange(len(present)).to(present.device), examples
    from scipy.spatial import KDTree  # noqa: PLC0415  (slow to import, and rarely needed)

    _, found = KDTree(present.cpu().numpy()).query(marks.cpu().numpy(), distance_upper_bound=MARK_TOLERANCE)
    nearest = torch.from_numpy(found).to(marks.device)
    places = (nearest < len(present)).nonzero()[:, 0]
    if len(places) < len(present):
        log.warning("new images are not trained on until the next run", images=len(present) - len(places))
    return places, examples.select(nearest[places])
