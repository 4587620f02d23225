"""From the answers of a model to its scores. One label per image and several labels take the same way."""

from collections.abc import Sequence
from dataclasses import dataclass, fields, replace
from functools import cached_property
from itertools import compress
from statistics import fmean
from typing import Any

import numpy as np
from sklearn.metrics import confusion_matrix

from quorate.data.images import Indices
from quorate.data.label_matrix import LabelMatrix
from quorate.schemas.objective import ABSENT, UNKNOWN
from quorate.schemas.scores._scored import Bin, Calibration, Flags, Mistake, Scores, ScoresOfClass
from quorate.schemas.scores.class_scores import Cell
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import Estimate
from quorate.use.scoring.intervals import Mask, Numbers, auc, average_precision, independent, share, share_or_none

BINS = 10


@dataclass(frozen=True)
class Answers:
    """What a model says about N > 0 images. classes: its K own ones, and then those that only the images have.

    truth, predicted: (N, classes). probabilities: (N, K). units: (N,), shared by a group and by copies.
    unfamiliar, unsure: (N,), or None if the model does not have the flag.
    unknown: (N, classes), where the data do not say; `truth` and `predicted` are false there. Each image has a known
    label. thresholds: (K,), with several labels.
    """

    classes: tuple[str, ...]
    truth: Mask
    predicted: Mask
    probabilities: Numbers
    units: Indices
    has_several_labels: bool = False
    unfamiliar: Mask | None = None
    unsure: Mask | None = None
    unknown: Mask | None = None
    thresholds: tuple[float, ...] = ()

    @cached_property
    def labels(self) -> LabelMatrix:
        """`truth` with the unknown labels marked."""
        return np.where(False if self.unknown is None else self.unknown, UNKNOWN, self.truth).astype(np.int8)

    @property
    def right(self) -> Mask:
        """Whether each image gets exactly its labels, as far as they are known."""
        return np.asarray((self.truth == self.predicted).all(axis=1))

    @property
    def known(self) -> int:
        """The number of classes that the model has."""
        return int(self.probabilities.shape[1])

    def take(self, chosen: Mask | list[int]) -> "Answers":
        """Only the answers for these images."""
        values = {field.name: getattr(self, field.name) for field in fields(self)}
        arrays: dict[str, Any] = {name: x[chosen] for name, x in values.items() if isinstance(x, np.ndarray)}
        return replace(self, **arrays)


def scores(answers: Answers) -> Scores:
    """The scores with their intervals."""
    classes = tuple(_of_class(answers, place) for place in range(len(answers.classes)))
    images, labels = np.nonzero(answers.truth)
    weights = 1 / answers.truth.sum(axis=0)[labels]
    ranking = answers.labels[:, : answers.known], answers.probabilities, answers.units
    return Scores(
        images=len(answers.units),
        groups=len(np.unique(answers.units)),
        accuracy=share(answers.right, answers.units),
        balanced_accuracy=share_or_none(answers.predicted[images, labels], answers.units[images], weights),
        auc=_mean([c.auc for c in classes if c.auc]),
        classes=classes,
        flags=_flags(answers),
        mean_auc=auc(*ranking) if answers.has_several_labels else None,
        average_precision=average_precision(*ranking) if answers.has_several_labels else None,
        unknown=sum(c.unknown for c in classes),
    )


def headline(answers: Answers, is_seen: Mask) -> Headline:
    """The score on the images that the model has not learned from."""
    if is_seen.all():
        return headline(answers, ~is_seen).without_score("seen")
    unseen = answers.take(~is_seen)
    ranking = unseen.labels[:, : unseen.known], unseen.probabilities, unseen.units
    mean_auc = auc(*ranking) if unseen.has_several_labels else None
    return Headline(
        measure="AUC" if mean_auc else "accuracy",
        score=mean_auc or share(unseen.right, unseen.units),
        images=len(unseen.units),
        units=independent(unseen.units),
    )


def confusion(answers: Answers) -> tuple[Cell, ...]:
    """The cells of the confusion matrix that are not 0. With several labels there is no such matrix."""
    if answers.has_several_labels:
        return ()
    true, predicted = answers.truth.argmax(axis=1), answers.predicted.argmax(axis=1)
    counts = confusion_matrix(true, predicted, labels=np.arange(len(answers.classes)))
    return tuple((row, column, int(counts[row, column])) for row, column in np.argwhere(counts).tolist())


def calibration(answers: Answers) -> Calibration:
    """How often answers are right, by their probability."""
    stated, right, units = answers.probabilities.max(axis=1), answers.right, answers.units
    if answers.has_several_labels:
        cells = np.nonzero(answers.labels[:, : answers.known] != UNKNOWN)
        stated, right, units = answers.probabilities[cells], answers.truth[cells], units[cells[0]]
    places = np.minimum((stated * BINS).astype(int), BINS - 1)
    bins = tuple(
        Bin(answers=int(own.sum()), probability=float(stated[own].mean()), right=share(right[own], units[own]))
        for own in (places == place for place in np.unique(places))
    )
    error = sum(b.answers * abs(b.probability - b.right.value) for b in bins) / len(stated)
    return Calibration(gap=float(stated.mean() - right.mean()), error=error, bins=bins)


def mistakes(answers: Answers, paths: Sequence[str]) -> tuple[Mistake, ...]:
    """The images that the model gets wrong, the surest first. Those of a class that it lacks come last."""
    probabilities = np.pad(answers.probabilities, ((0, 0), (0, len(answers.classes) - answers.known)))
    sureness = probabilities.max(axis=1)
    if answers.has_several_labels:
        sureness = (np.abs(answers.truth - probabilities) * (answers.truth != answers.predicted)).max(axis=1)
    is_lacking = answers.truth[:, answers.known :].any(axis=1)
    order = np.lexsort((-sureness, is_lacking))
    return tuple(
        Mistake(
            image=paths[i],
            labels=tuple(compress(answers.classes, answers.truth[i])),
            predicted=tuple(compress(answers.classes, answers.predicted[i])),
            probability=float(sureness[i]),
        )
        for i in order[~answers.right[order]].tolist()
    )


def _of_class(answers: Answers, place: int) -> ScoresOfClass:
    has, taken, units = answers.truth[:, place], answers.predicted[:, place], answers.units
    lacks, own = answers.labels[:, place] == ABSENT, slice(place, min(place + 1, answers.known))
    ranking = answers.labels[:, own], answers.probabilities[:, own], units  # no column if the model lacks the class
    return ScoresOfClass(
        name=answers.classes[place],
        images=int(has.sum()),
        sensitivity=share_or_none(taken[has], units[has]),
        specificity=share_or_none(~taken[lacks], units[lacks]),
        precision=share_or_none(has[taken], units[taken]),
        auc=auc(*ranking),
        average_precision=average_precision(*ranking) if answers.has_several_labels else None,
        threshold=next(iter(answers.thresholds[own]), None),
        unknown=int((~has & ~lacks).sum()),
    )


def _mean(estimates: Sequence[Estimate]) -> Estimate | None:
    """The mean of scores that depend on each other. The means of their bounds allow for any such dependence."""
    if not estimates:
        return None
    return Estimate(**{name: fmean(getattr(e, name) for e in estimates) for name in Estimate.model_fields})


def _flags(answers: Answers) -> Flags:
    units, answered = answers.units, None if answers.unsure is None else ~answers.unsure
    return Flags(
        unfamiliar=None if answers.unfamiliar is None else share(answers.unfamiliar, units),
        answered=None if answered is None else share(answered, units),
        error_when_answered=None if answered is None else share_or_none(~answers.right[answered], units[answered]),
    )
