"""Turns the logits for an owner's images into the numbers that it reports. Everything here is on the CPU."""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from itertools import accumulate
from typing import Any

import torch
from torch import nn
from torch.nn import functional

from quorate.schemas._paired import Asked, Paired
from quorate.schemas.benefit import Baselines
from quorate.schemas.class_scores import Predictions
from quorate.schemas.experiment import Evaluate
from quorate.schemas.messages import ClientResult
from quorate.workers.data.owners import Owner
from quorate.workers.execution._pairing import grouped_pairs, paired
from quorate.workers.execution.predictions import count_predictions, histograms
from quorate.workers.execution.resources import select
from quorate.workers.method import Examples
from quorate.workers.objectives import is_right, log_odds
from quorate.workers.own_model import Head, OwnModel, fit_alone, image_weights, indicators
from quorate.workers.personal_model import PersonalModel, adapt
from quorate.workers.rare_classes import rare_classes
from quorate.workers.setting import Setting
from quorate.workers.tensors import Tensors


@dataclass(frozen=True)
class Scored:
    """What a model makes of some images. logits: (N, classes). y: as in `Examples`.

    units: (N,), numbers below N that images of one group, and copies, share. None: each image stands by itself.
    _distances: (N,), from the training images, if the model has their outline.
    """

    logits: torch.Tensor
    y: torch.Tensor
    units: torch.Tensor | None = None
    _distances: torch.Tensor | None = None

    def _take(self, places: torch.Tensor) -> "Scored":
        """The logits and the labels of some of the images."""
        return Scored(self.logits[places], self.y[places])

    @property
    def unit_numbers(self) -> torch.Tensor:
        """`units`, also if there are no groups."""
        return torch.arange(len(self.y)) if self.units is None else self.units

    @cached_property
    def right(self) -> torch.Tensor:
        """1 for each image that the model gets right, else 0."""
        return is_right(self.logits, self.y).float()

    @property
    def predictions(self) -> Predictions:
        """Without histograms, which `pooled` makes for all clients of a task."""
        counts = count_predictions(self.logits, self.y, with_histograms=False)
        if self.units is None or not grouped_pairs(self.units):
            return counts
        grouped = {c: pairs for c, has in _classes(self.y) if (pairs := grouped_pairs(self.units[has]))}
        return counts.model_copy(update={"grouped_pairs": grouped})


@dataclass(frozen=True)
class Evaluation:
    """The model of a task on the images of one owner.

    train: the labels of the training images. zero_shot: the frozen backbone on the test images, if it is asked for.
    earlier: version 0 on the test images, at the end of a run with `start_from`.
    _choosing: the places of the validation images that may choose the model; None for all.
    """

    owner: Owner
    train: torch.Tensor
    val: Scored
    test: Scored
    zero_shot: Scored | None
    earlier: Scored | None = None
    _choosing: torch.Tensor | None = None

    @property
    def _validation(self) -> Scored:
        return self.val if self._choosing is None else self.val._take(self._choosing)

    def metrics(self) -> dict[str, float]:
        """Accuracies and numbers of images. An accuracy without images is nan."""
        tail = _is_rare(self.test.y, self.train)
        right = {"accuracy": self.test.right, "tail": self.test.right[tail], "validation": self._validation.right}
        if self.zero_shot:
            right |= {"zero_shot": self.zero_shot.right, "tail_zero_shot": self.zero_shot.right[tail]}
        images = {"examples": float(len(tail)), "tail_examples": float(tail.sum())}
        if pairs := grouped_pairs(self.test.unit_numbers):
            images["grouped_pairs"] = float(pairs)
        return {name: float(values.mean()) for name, values in right.items()} | images

    def change(self) -> dict[Asked, Paired]:
        """The comparison with version 0, if there is one."""
        if not (self.earlier and len(self.test.y)):
            return {}
        return {"earlier": paired(self.earlier.right, self.test.right, self.test.unit_numbers)}


def pooled(result: ClientResult, clients: Sequence[Evaluation], spec: Evaluate) -> ClientResult:
    """The result of one client, with the sums over all clients of its task: that is smaller and reveals less."""
    sums: dict[str, Any] = {}
    after, before = _joined([c.test for c in clients]), _joined([c.zero_shot for c in clients])
    for name, whole in (("predictions", after), ("zero_shot_predictions", before)):
        if (own := getattr(result, name)) and whole:
            sums[name] = own.model_copy(update={"histograms": histograms(whole.logits, whole.y)})
    if spec.per_class and after and (earlier := _joined([c.earlier for c in clients])):
        sums["class_changes"] = _class_changes(earlier, after)
    if spec.counts_validation and (val := _joined([c._validation for c in clients])):
        ranks = spec.thresholds or spec.score == "auc"
        sums["validation_predictions"] = count_predictions(val.logits, val.y, with_histograms=ranks)
    return result.model_copy(update=sums)


@dataclass(frozen=True)
class Comparison:
    """The federation against an owner alone. personal, predictions: of the personal model, if there is one.

    pairs: the answers for the verdict. head: the owner's own model.
    """

    baselines: Baselines | None
    personal: Tensors
    predictions: Predictions | None
    pairs: dict[Asked, Paired] = field(default_factory=dict)
    head: Head | None = None


def compare(
    found: Evaluation, features: Examples, setting: Setting, *, cached: bool, until: float = math.inf
) -> Comparison:
    """Fit the owner's own model, and its personal one if the experiment asks for it. Raises OutOfTime.

    features: of all images of the owner. cached: the joint model takes them as its input.
    """
    spec, parts = setting.experiment.evaluate, found.owner.parts
    train, val, test = (select(features, part) for part in (parts.train, parts.val, parts.test))
    balanced = spec.score != "accuracy"
    own = _fit_own(found.owner, features, setting, balanced=balanced, until=until)
    personal: Tensors = {}
    if spec.personal:
        joint = _scores(found.val.logits, val.y).nan_to_num(0, 0, 0) if len(val) else own.validation
        repeated = grouped_pairs(found.val.unit_numbers)
        personal = adapt(joint, own if cached else None, train.y, val.y, balanced, grouped_pairs=repeated)
    if not len(test) or not found.zero_shot:
        return Comparison(None, personal, None, head=own.head)
    models = {"zero_shot": found.zero_shot, "joint": found.test, "alone": _scored(own.head(test.x), test.y)}
    if personal:
        models["personal"] = Scored(PersonalModel(nn.Identity(), personal).blend(found.test.logits, test.x), test.y)
    if spec.per_class:
        counts = indicators(train.y, len(own.head.bias)).sum(dim=0)
        models["commonest"] = _scored((counts - len(train) / 2).expand(len(test), -1), test.y)
    predictions = models["personal"].predictions if personal and spec.per_class else None
    weights, alone = image_weights(test.y, balanced), models["alone"].right
    gained = paired(alone, models.get("personal", found.test).right, found.test.unit_numbers, weights)
    pairs = _with_own(found, alone, balanced=balanced)
    if personal:
        pairs["personal"] = gained
    return Comparison(_baselines(models, weights, gained.variance), personal, predictions, pairs, own.head)


def _fit_own(owner: Owner, features: Examples, setting: Setting, *, balanced: bool, until: float) -> OwnModel:
    """The owner's own model. features: of all its images. Raises OutOfTime."""
    train, val = select(features, owner.parts.train), select(features, owner.parts.val)
    zero_shot = _scores(setting.scale * setting.texts.cpu().T, train.y).T
    return fit_alone(train, val, zero_shot, balanced=balanced, until=until)


def _right_by(head: Head, test: Examples) -> torch.Tensor:
    return _scored(head(test.x), test.y).right


def _with_own(found: Evaluation, alone: torch.Tensor, *, balanced: bool) -> dict[Asked, Paired]:
    """The answer to the first or the second question. alone: which test images the owner's own model gets right."""
    test = found.test
    pair = paired(alone, test.right, test.unit_numbers, image_weights(test.y, balanced))
    return {"equal_classes" if balanced else "own_images": pair}


def _baselines(models: dict[str, Scored], weights: torch.Tensor, variance: float) -> Baselines:
    shares = weights.double() / weights.double().sum()
    accuracies = {name: round(float((shares * model.right).sum()), 9) for name, model in models.items()}
    return Baselines(**accuracies, variance=variance)


def _class_changes(before: Scored, after: Scored) -> dict[int, Paired]:
    """For each class with images, how many of them two models find."""

    def found(model: Scored, c: int, has: torch.Tensor) -> torch.Tensor:
        return model.right[has] if model.y.dim() == 1 else log_odds(model.logits[has])[:, c] > 0

    units = after.unit_numbers
    return {c: paired(found(before, c, has), found(after, c, has), units[has]) for c, has in _classes(after.y)}


def _classes(y: torch.Tensor) -> Iterator[tuple[int, torch.Tensor]]:
    """The classes that have images, each with a mask of these. Captions have none."""
    if y.dim() == 1:
        yield from ((c, y == c) for c in sorted(set(y.tolist())))
    elif y.dtype == torch.bool:
        yield from ((c, has) for c, has in enumerate(y.T) if has.any())


def _scores(logits: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
    """A column for each class: with several labels, log-odds take the place of the neutral logit."""
    return logits if y.dim() == 1 else log_odds(logits)


def _scored(scores: torch.Tensor, y: torch.Tensor) -> Scored:
    return Scored(scores if y.dim() == 1 else functional.pad(scores, (0, 1)), y)


def _joined(parts: Sequence[Scored | None]) -> Scored | None:
    filled = [part for part in parts if part and len(part.y)]
    if not filled:
        return None
    starts = accumulate((len(p.y) for p in filled), initial=0)
    units = torch.cat([p.unit_numbers + start for p, start in zip(filled, starts, strict=False)])
    return Scored(torch.cat([p.logits for p in filled]), torch.cat([p.y for p in filled]), units)


def _is_rare(test: torch.Tensor, train: torch.Tensor) -> torch.Tensor:
    """Of each test image, whether its class is rare in training. None is if images have no single class."""
    if test.dim() > 1:
        return test.new_zeros(len(test), dtype=torch.bool)
    return torch.isin(test, rare_classes(train))
