"""Fits a PersonalModel to a few labelled images, for `quorate adapt`. Everything here is on the CPU.

A ridge regression on the frozen features learns the errors of the given model's scores. Scores and features are centred
on the labelled images, which removes most of what a new camera or stain adds. The settings are fixed, because a few
images cannot choose them. docs/photos.md has the measurements.
"""

import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

import torch
from torch import nn

from quorate.compute.tensors import Tensors
from quorate.learning.inference._temperature import confidence
from quorate.learning.linear.own_model import image_weights, indicators
from quorate.learning.linear.personal_model import PersonalModel, with_new_classes
from quorate.learning.linear.shared_ridge import SharedRidge
from quorate.schemas.scores._doubt import TEMPERATURES

TRUST = 0.5
"""The spread of the given model's scores, relative to that of the labels. So the size of its logits does not matter."""

PENALTY = 0.3
"""Of the ridge regression, for features whose squared length is 1 on average."""

SHARPNESS = 2.5
"""Times log(2 K), it turns scores for K classes, which aim at 0 and 1, into logits. Left-out images can correct it."""

NEVER = -1e4
"""The logit of a class without labels in the fitted part."""

FOLDS = 10


@dataclass(frozen=True)
class Labels:
    """Labelled images as a model sees them.

    logits: (N, K) of the given model. x: (N, D), its input. y: (N,); classes from K on are new.
    units: (N,), numbers that the images of a group and copies share. classes: how many there are with the new ones.
    widths: of the parts of x.
    """

    logits: torch.Tensor
    x: torch.Tensor
    y: torch.Tensor
    units: torch.Tensor
    classes: int
    widths: Sequence[int]

    def take(self, mask: torch.Tensor) -> "Labels":
        """Some of the images."""
        return Labels(self.logits[mask], self.x[mask], self.y[mask], self.units[mask], self.classes, self.widths)

    @cached_property
    def ridge(self) -> SharedRidge:
        """What all fits to these images share."""
        return SharedRidge(self.x, self.widths, PENALTY)


def fit(
    labels: Labels, *, trust: float = TRUST, temperature: float = 1.0, shares: torch.Tensor | None = None
) -> Tensors:
    """The tensors of a PersonalModel. A class without labels keeps its probability from the given model.

    trust: 0 gives the model of the labels alone, which never names such a class.
    shares: (classes,), how common each labelled class is, and 0 for the others. Without them all are equally common.
    By Bayes' rule their logarithms add to the logits, which must be calibrated for that: see `cautious_temperature`.
    """
    tensors = _fits(labels, torch.ones_like(labels.y, dtype=torch.bool), [trust], temperature)[0]
    if shares is not None:
        tensors["bias"] = tensors["bias"] + shares.log().masked_fill(shares == 0, 0)
    return tensors


def answers(tensors: Tensors, labels: Labels) -> torch.Tensor:
    """The logits (N, classes) of a fitted model for these images."""
    return PersonalModel(nn.Identity(), tensors).blend(labels.logits, labels.x)


def left_out_by_trust(labels: Labels, trusts: Sequence[float]) -> torch.Tensor:
    """For each trust and image, the logits of a model that has seen neither it nor its group: (T, N, classes).

    It needs two or more groups. Several trusts take no longer than one.
    """
    folds, found = _folds(labels), torch.empty(len(trusts), len(labels.y), labels.classes)
    for fold in set(folds.tolist()):
        left_out = labels.take(folds == fold)
        found[:, folds == fold] = torch.stack([answers(one, left_out) for one in _fits(labels, folds != fold, trusts)])
    return found


def temperature(left_out: torch.Tensor, labels: Labels) -> float:
    """The one that calibrates these logits. One image of each group counts, because the others repeat it."""
    firsts = list({unit: place for place, unit in reversed(list(enumerate(labels.units.tolist())))}.values())
    return confidence(left_out[firsts], labels.y[firsts]).temperature()


def cautious_temperature(left_out: torch.Tensor, labels: Labels) -> float:
    """The one for a `fit` with shares. A model that is too sure would overrule them.

    If the true class's logit is ahead by d on average, and each logit has normal noise of variance v, the calibrated
    logits are d / v times these. A few images can overstate d by chance, so it is lowered by two standard errors.
    """
    is_present = labels.y.bincount(minlength=labels.classes) > 0
    weights = image_weights(labels.y, balanced=True) / len(labels.y)
    both = (left_out, indicators(labels.y, labels.classes))
    logits, truth = (t[:, is_present] - t[:, is_present].mean(dim=1, keepdim=True) for t in both)
    length = truth[0].square().sum()
    lead = weights @ (logits * truth).sum(dim=1) / length
    variance = _spread(logits - lead * truth, weights).square() / (is_present.sum() - 1)
    error = (variance * labels.units.bincount(weights).square().sum() / length).sqrt()
    if not lead > 2 * error:
        return TEMPERATURES[-1]
    return float((variance / (lead - 2 * error)).clamp(TEMPERATURES[0], TEMPERATURES[-1]))


def with_shares(left_out: torch.Tensor, labels: Labels, shares: torch.Tensor) -> torch.Tensor:
    """The left-out logits of fits with these shares. The other folds choose the temperature for each image."""
    folds, logits = _folds(labels), left_out[:, shares > 0]
    others = (folds != fold for fold in range(FOLDS))
    temperatures = torch.tensor([cautious_temperature(left_out[used], labels.take(used)) for used in others])
    divided = (logits / temperatures[folds, None] + shares[shares > 0].log()).log_softmax(dim=1)
    return left_out.masked_scatter(shares > 0, logits.logsumexp(dim=1, keepdim=True) + divided)


def _folds(labels: Labels) -> torch.Tensor:
    """The fold of each image. The groups are dealt out class by class, so every fold leaves out few of any class."""
    class_of = dict(zip(labels.units.tolist(), labels.y.tolist(), strict=True))
    fold_of = {unit: place % FOLDS for place, unit in enumerate(sorted(class_of, key=class_of.__getitem__))}
    return torch.tensor([fold_of[unit] for unit in labels.units.tolist()])


def _fits(labels: Labels, is_used: torch.Tensor, trusts: Sequence[float], temperature: float = 1.0) -> list[Tensors]:
    """For each trust, the `fit` to some of the images."""
    is_labelled = labels.y[is_used].bincount(minlength=labels.classes) > 0
    sharpness = SHARPNESS * math.log(2 * int(is_labelled.sum())) / temperature
    fits = []
    for trust, correction in zip(trusts, _corrections(labels, is_used, is_labelled, trusts), strict=True):
        tensors = {name: sharpness * t for name, t in correction.items()}
        tensors["bias"] = tensors["bias"].masked_fill(~is_labelled, NEVER)
        if trust and not is_labelled.all():
            tensors |= {"kept": (~is_labelled).float(), "doubt": torch.zeros(1)}
        fits.append(tensors)
    return fits


def _corrections(
    labels: Labels, is_used: torch.Tensor, is_labelled: torch.Tensor, trusts: Sequence[float]
) -> Iterator[Tensors]:
    """For each trust, the factor for the given logits, and the head that is added to them. Classes count the same."""
    weights = torch.zeros(len(labels.y)).masked_scatter(is_used, image_weights(labels.y[is_used], balanced=True))
    shares = weights / is_used.sum()
    targets = _centred(indicators(labels.y, labels.classes), shares, is_labelled)
    logits = with_new_classes(labels.logits, labels.classes)
    scores = _centred(logits, shares, is_labelled)
    factors = [trust * _spread(targets, shares) / _spread(scores, shares).clamp(min=1e-3) for trust in trusts]
    heads, centre = labels.ridge.fit(torch.cat([targets - factor * scores for factor in factors], dim=1), weights)
    for factor, weight in zip(factors, torch.split(heads, labels.classes), strict=True):
        yield {"factor": factor.reshape(1), "weight": weight, "bias": -factor * (shares @ logits) - weight @ centre}


def _centred(scores: torch.Tensor, shares: torch.Tensor, is_labelled: torch.Tensor) -> torch.Tensor:
    """Scores (N, K) without their means over the images and over the labelled classes; 0 for the other classes."""
    scores = scores - shares @ scores
    return (scores - scores[:, is_labelled].mean(dim=1, keepdim=True)) * is_labelled


def _spread(centred: torch.Tensor, shares: torch.Tensor) -> torch.Tensor:
    return (shares @ centred.square().sum(dim=1)).sqrt()
