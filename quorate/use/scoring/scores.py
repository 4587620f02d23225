"""The answers of a model as counts, from which the scorer of runs makes the scores.

Only the calibration, the flags and the list of mistakes need each answer.
"""

from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from functools import cached_property
from itertools import compress, zip_longest
from typing import Any

import numpy as np
import torch
from torch.nn import functional

from quorate.data.images import Images
from quorate.data.near_copy_sets import with_near_copies
from quorate.data.splitting.group_split import units_of
from quorate.infra import settings
from quorate.schemas.objective import PRESENT, UNKNOWN
from quorate.schemas.scores._paired import tested
from quorate.schemas.scores._scored import Bin, Calibration, Flags, Gain, Mistake, Scores
from quorate.schemas.scores.class_scores import Predictions
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import effective_size
from quorate.schemas.scores.tally import Tally
from quorate.use.labelled.source import model_names
from quorate.workers.scoring._pairing import grouped_pairs, paired, share
from quorate.workers.scoring.predictions import count_predictions
from quorate.workers.scoring.ranking import MeanAuc, mean_auc, paired_auc

BINS = 10


@dataclass(frozen=True)
class Answers:
    """What a model says about N > 0 images. classes: its K own ones, and then those that only the images have.

    labels: int8 (N, classes), as in `label_matrix`. Each image has a known one. predicted: the same shape, and false
    where a label is unknown. probabilities: float64 (N, K). units: (N,), as from `units_of_intervals`.
    thresholds: (K,), only with several labels. unfamiliar, unsure: (N,), or None if the model does not have the flag.
    """

    classes: tuple[str, ...]
    labels: torch.Tensor
    predicted: torch.Tensor
    probabilities: torch.Tensor
    units: torch.Tensor
    thresholds: tuple[float, ...] = ()
    has_several_labels: bool = False
    unfamiliar: torch.Tensor | None = None
    unsure: torch.Tensor | None = None

    @cached_property
    def truth(self) -> torch.Tensor:
        """Which classes each image is known to have."""
        return self.labels == PRESENT

    @cached_property
    def right(self) -> torch.Tensor:
        """Whether each image gets exactly its labels, as far as they are known."""
        return (self.truth == self.predicted).all(dim=1)

    @property
    def known(self) -> int:
        """The number of classes that the model has."""
        return self.probabilities.shape[1]

    @property
    def is_lacking(self) -> torch.Tensor:
        """Whether each image has a class that the model lacks."""
        return self.truth[:, self.known :].any(dim=1)

    def take(self, chosen: torch.Tensor | list[int]) -> "Answers":
        """Only the answers for these images."""
        values = {field.name: getattr(self, field.name) for field in fields(self)}
        rows: dict[str, Any] = {name: x[chosen] for name, x in values.items() if isinstance(x, torch.Tensor)}
        return replace(self, **rows)

    def mean_auc(self, columns: list[int]) -> MeanAuc | None:
        """That of some of the model's labels."""
        return mean_auc(self.probabilities[:, columns], self.labels[:, columns], self.units)

    @cached_property
    def counts(self) -> Predictions:
        """As an owner would report them. A class that the model lacks has no AUC."""
        stated = functional.pad(self.probabilities, (0, len(self.classes) - self.known))
        if self.has_several_labels:
            logits = functional.pad(stated.logit(), (0, 1))
            counts = count_predictions(logits, self.labels, self.units, taken=self.predicted)
        else:
            y, taken = (own.byte().argmax(dim=1) for own in (self.truth, self.predicted))
            counts = count_predictions(stated.log(), y, self.units, taken=taken)
        return counts.model_copy(update={"auc": {c: auc for c, auc in counts.auc.items() if c < self.known}})

    @cached_property
    def tally(self) -> Tally:
        """The scores of these counts."""
        ranked = self.mean_auc(list(range(self.known))) if self.has_several_labels else None
        parts = [(self.counts, grouped_pairs(self.units))]
        return Tally(self.classes, parts, self.has_several_labels, ranked.variance if ranked else 0.0)


def units_of_intervals(images: Images) -> torch.Tensor:
    """For each image a number that it shares with its group, its copies and its near copies."""
    keys = units_of(with_near_copies(images, settings.read().cache, {}))
    return torch.from_numpy(np.unique(keys, return_inverse=True)[1])


def scores(answers: Answers) -> Scores:
    """The scores with their intervals."""
    tally, accuracy = answers.tally, share(answers.right, answers.units)
    assert accuracy is not None, "there are images"
    return Scores(
        images=len(answers.units),
        groups=len(torch.unique(answers.units)),
        accuracy=accuracy,
        balanced_accuracy=tally.balanced_accuracy,
        auc=tally.auc,
        classes=tuple(c.model_copy(update={"threshold": t}) for c, t in zip_longest(tally.classes, answers.thresholds)),
        flags=_flags(answers),
        mean_auc=tally.mean_auc,
        average_precision=tally.average_precision(_precision_variance(answers)) if tally.mean_auc else None,
        unknown=sum(c.unknown for c in tally.classes),
    )


def headline(answers: Answers) -> Headline:
    """The score that stands for these answers."""
    auc = answers.tally.mean_auc
    return Headline(
        measure="AUC" if auc else "accuracy",
        score=auc or share(answers.right, answers.units),
        images=len(answers.units),
        units=effective_size(len(answers.units), grouped_pairs(answers.units)),
        commonest=answers.tally.commonest,
    )


def gain(model: Answers, other: Answers) -> Gain:
    """The scores of a model minus those of another on the same images, by the tests that a run's verdict uses."""
    accuracy, p = tested([paired(other.right, model.right, model.units)])
    only_model, only_other = int((model.right & ~other.right).sum()), int((other.right & ~model.right).sum())
    found = Gain(accuracy=accuracy, p=p, only_model=only_model, only_other=only_other)
    if not (model.has_several_labels and other.has_several_labels):
        return found
    shared = sorted(model_names(model.classes[: model.known], other.classes[: other.known]).items())
    after = model.mean_auc([model.classes.index(name) for name, _ in shared])
    before = other.mean_auc([other.classes.index(name) for _, name in shared])
    if not (before and after):
        return found
    auc, p = tested([paired_auc(before, after)])
    return found.model_copy(update={"mean_auc": auc, "mean_auc_p": p})


def calibration(answers: Answers) -> Calibration:
    """How often answers are right, by their probability."""
    stated, right, units = answers.probabilities.amax(dim=1), answers.right, answers.units
    if answers.has_several_labels:
        cells = (answers.labels[:, : answers.known] != UNKNOWN).nonzero(as_tuple=True)
        stated, right, units = answers.probabilities[cells], answers.truth[cells], units[cells[0]]
    places = (stated * BINS).long().clamp(max=BINS - 1)
    bins = tuple(
        Bin(answers=int(own.sum()), probability=float(stated[own].mean()), right=found)
        for own in places == torch.arange(BINS)[:, None]
        if (found := share(right[own], units[own]))
    )
    error = sum(b.answers * abs(b.probability - b.right.value) for b in bins) / len(stated)
    return Calibration(gap=float(stated.mean() - right.double().mean()), error=error, bins=bins)


def mistakes(answers: Answers, paths: Sequence[str]) -> tuple[Mistake, ...]:
    """The images that the model gets wrong, the surest first. Those of a class that it lacks come last."""
    stated = functional.pad(answers.probabilities, (0, len(answers.classes) - answers.known))
    if answers.has_several_labels:
        stated = (answers.truth.double() - stated).abs() * (answers.truth != answers.predicted)
    sureness, is_lacking = stated.amax(dim=1).tolist(), answers.is_lacking.tolist()
    return tuple(
        Mistake(
            image=paths[i],
            labels=tuple(compress(answers.classes, answers.truth[i].tolist())),
            predicted=tuple(compress(answers.classes, answers.predicted[i].tolist())),
            probability=sureness[i],
        )
        for i in sorted((~answers.right).nonzero()[:, 0].tolist(), key=lambda i: (is_lacking[i], -sureness[i]))
    )


def _precision_variance(answers: Answers) -> float:
    """That of the mean average precision, from the influences of the units."""
    ranked = [k for k, c in enumerate(answers.tally.classes) if c.auc]
    influences = torch.stack([_influences(answers.labels[:, k], answers.probabilities[:, k]) for k in ranked])
    return float(answers.units.bincount(influences.mean(dim=0)).square().sum())


def _influences(y: torch.Tensor, probabilities: torch.Tensor) -> torch.Tensor:
    """The derivative of one label's average precision by the weight of each image."""
    has = (y == PRESENT).double()
    known = (y != UNKNOWN).double()
    ranks: torch.Tensor = torch.unique(-probabilities, return_inverse=True)[1]
    hits, taken = ranks.bincount(has), ranks.bincount(known).cumsum(dim=0).clamp(min=1)
    precisions = hits.cumsum(dim=0) / taken
    # An image also changes the precision of every hit that does not rank above it.
    raised, lowered = ((part / taken).flip(0).cumsum(dim=0).flip(0)[ranks] for part in (hits, hits * precisions))
    return (has * (precisions[ranks] - precisions @ hits / has.sum() + raised) - known * lowered) / has.sum()


def _flags(answers: Answers) -> Flags:
    units, answered = answers.units, None if answers.unsure is None else ~answers.unsure
    return Flags(
        unfamiliar=None if answers.unfamiliar is None else share(answers.unfamiliar, units),
        answered=None if answered is None else share(answered, units),
        error_when_answered=None if answered is None else share(~answers.right[answered], units[answered]),
    )
