"""Turns the logits for an owner's images into the numbers that it reports. Everything here is on the CPU."""

import math
from collections.abc import Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Any

import torch
from torch import nn
from torch.nn import functional

from quorate.schemas.benefit import Baselines
from quorate.schemas.class_scores import Predictions
from quorate.schemas.experiment import Evaluate
from quorate.schemas.messages import ClientResult
from quorate.workers.data.owners import Owner
from quorate.workers.execution.predictions import count_predictions, histograms
from quorate.workers.execution.resources import select
from quorate.workers.method import Examples
from quorate.workers.objectives import is_right, log_odds
from quorate.workers.own_model import fit_alone, image_weights, indicators
from quorate.workers.personal_model import PersonalModel, adapt
from quorate.workers.rare_classes import rare_classes
from quorate.workers.setting import Setting
from quorate.workers.tensors import Tensors


@dataclass(frozen=True)
class Scored:
    """What a model makes of some images. logits: (N, classes). y: as in `Examples`."""

    logits: torch.Tensor
    y: torch.Tensor

    @cached_property
    def right(self) -> torch.Tensor:
        """1 for each image that the model gets right, else 0."""
        return is_right(self.logits, self.y).float()

    @property
    def predictions(self) -> Predictions:
        """Without histograms, which `pooled` makes for all clients of a task."""
        return count_predictions(self.logits, self.y, with_histograms=False)


@dataclass(frozen=True)
class Evaluation:
    """The model of a task on the images of one owner.

    train: the labels of the training images. zero_shot: the frozen backbone on the test images, if it is asked for.
    """

    owner: Owner
    train: torch.Tensor
    val: Scored
    test: Scored
    zero_shot: Scored | None

    def metrics(self) -> dict[str, float]:
        """Accuracies and numbers of images. An accuracy without images is nan."""
        tail = _is_rare(self.test.y, self.train)
        right = {"accuracy": self.test.right, "tail": self.test.right[tail], "validation": self.val.right}
        if self.zero_shot:
            right |= {"zero_shot": self.zero_shot.right, "tail_zero_shot": self.zero_shot.right[tail]}
        images = {"examples": float(len(tail)), "tail_examples": float(tail.sum())}
        return {name: float(values.mean()) for name, values in right.items()} | images


def pooled(result: ClientResult, clients: Sequence[Evaluation], spec: Evaluate) -> ClientResult:
    """The result of one client, with the sums over all clients of its task: that is smaller and reveals less."""
    sums: dict[str, Any] = {}
    after, before = _joined([c.test for c in clients]), _joined([c.zero_shot for c in clients])
    for name, whole in (("predictions", after), ("zero_shot_predictions", before)):
        if (own := getattr(result, name)) and whole:
            sums[name] = own.model_copy(update={"histograms": histograms(whole.logits, whole.y)})
    if spec.counts_validation and (val := _joined([c.val for c in clients])):
        ranks = spec.thresholds or spec.score == "auc"
        sums["validation_predictions"] = count_predictions(val.logits, val.y, with_histograms=ranks)
    return result.model_copy(update=sums)


@dataclass(frozen=True)
class Comparison:
    """The federation against an owner alone. personal, predictions: of the personal model, if there is one."""

    baselines: Baselines | None
    personal: Tensors
    predictions: Predictions | None


def compare(
    found: Evaluation, features: Examples, setting: Setting, *, cached: bool, until: float = math.inf
) -> Comparison:
    """Fit the owner's own model, and its personal one if the experiment asks for it. Raises OutOfTime.

    features: of all images of the owner. cached: the joint model takes them as its input.
    """
    spec, parts = setting.experiment.evaluate, found.owner.parts
    train, val, test = (select(features, part) for part in (parts.train, parts.val, parts.test))
    zero_shot = _scores(setting.scale * setting.texts.cpu().T, train.y).T
    balanced = spec.score != "accuracy"
    own = fit_alone(train, val, zero_shot, balanced=balanced, until=until)
    personal: Tensors = {}
    if spec.personal:
        joint = _scores(found.val.logits, val.y).nan_to_num(0, 0, 0) if len(val) else own.validation
        personal = adapt(joint, own if cached else None, train.y, val.y, balanced)
    if not len(test) or not found.zero_shot:
        return Comparison(None, personal, None)
    models = {"zero_shot": found.zero_shot, "joint": found.test, "alone": _scored(own.head(test.x), test.y)}
    if personal:
        models["personal"] = Scored(PersonalModel(nn.Identity(), personal).blend(found.test.logits, test.x), test.y)
    if spec.per_class:
        counts = indicators(train.y, len(zero_shot)).sum(dim=0)
        models["commonest"] = _scored((counts - len(train) / 2).expand(len(test), -1), test.y)
    predictions = models["personal"].predictions if personal and spec.per_class else None
    return Comparison(_baselines(models, image_weights(test.y, balanced)), personal, predictions)


def _baselines(models: dict[str, Scored], weights: torch.Tensor) -> Baselines:
    shares = weights.double() / weights.double().sum()
    differences = models.get("personal", models["joint"]).right - models["alone"].right
    accuracies = {name: round(float((shares * model.right).sum()), 9) for name, model in models.items()}
    return Baselines(**accuracies, variance=float((shares * differences).square().sum()))


def _scores(logits: torch.Tensor, y: torch.Tensor) -> torch.Tensor:
    """A column for each class: with several labels, log-odds take the place of the neutral logit."""
    return logits if y.dim() == 1 else log_odds(logits)


def _scored(scores: torch.Tensor, y: torch.Tensor) -> Scored:
    return Scored(scores if y.dim() == 1 else functional.pad(scores, (0, 1)), y)


def _joined(parts: Sequence[Scored | None]) -> Scored | None:
    filled = [part for part in parts if part and len(part.y)]
    return Scored(torch.cat([p.logits for p in filled]), torch.cat([p.y for p in filled])) if filled else None


def _is_rare(test: torch.Tensor, train: torch.Tensor) -> torch.Tensor:
    """Of each test image, whether its class is rare in training. None is if images have no single class."""
    if test.dim() > 1:
        return test.new_zeros(len(test), dtype=torch.bool)
    return torch.isin(test, rare_classes(train))
