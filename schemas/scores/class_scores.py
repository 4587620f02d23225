"""How a model classifies test images, class by class: the counts that owners report, and the scores made of them.

A confusion matrix is a list of its cells that are not 0, because with hundreds of classes most of them are.
"""

import operator
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping, Sequence
from typing import Annotated, Any, Self

from pydantic import Field, NonNegativeInt, PositiveInt, model_validator

from quorate.schemas.base import Frozen, Label
from quorate.schemas.scores.histograms import Histogram
from quorate.schemas.scores.intervals import Estimate, share_interval

ClassNumber = Annotated[int, Field(ge=0, lt=2**20)]
Cell = tuple[ClassNumber, ClassNumber, PositiveInt]
"""The number of the class of some images, that of the class they were taken for, and how many they are."""

Share = Annotated[float, Field(ge=0, le=1)]
OptionalShare = Annotated[Share | None, Field(exclude_if=lambda share: share is None)]
ImageCount = Annotated[int, Field(ge=0, le=2**53)]
_Weighted = tuple[float, int]


class LabelCounts(Frozen):
    """One of several labels, on the test images of one owner: how many have it, get it, and get it rightly.

    unknown: the images for which it is unknown. They are in no other count.
    """

    images: ImageCount
    taken: ImageCount
    right: ImageCount
    average_precision: Share = 0.0
    unknown: ImageCount = Field(default=0, exclude_if=operator.not_)


class Retrieval(Frozen):
    """Recall@k: the share of queries whose match is among the first k, within the test images of one owner."""

    image_to_text_1: Share
    image_to_text_5: Share
    text_to_image_1: Share
    text_to_image_5: Share


class Predictions(Frozen):
    """What a model has predicted for the test images of one owner. Classes have their number in the run.

    auc: of a class, the probability that an image of it gets a higher probability for it than another image of the same
    owner does (the area under the one-vs-rest ROC curve). Classes without such a pair of images have none.
    Several labels and captions have no cells, but the number of `images`, and `labels` or `retrieval`.
    histograms: by class. In a task with several clients, the first has those of all, and the others have none.
    grouped_pairs: by class, how many pairs of its images belong to one group, such as a patient, or are copies.
    other_pairs: the same for the images that lack the class. If it is missing, any of the other pairs may be of these.
    """

    cells: Annotated[tuple[Cell, ...], Field(max_length=2**20)] = ()
    auc: Annotated[dict[ClassNumber, Share], Field(max_length=2**20)] = {}
    images: ImageCount = Field(default=0, exclude_if=operator.not_)
    labels: dict[ClassNumber, LabelCounts] = Field(default={}, exclude_if=operator.not_)
    retrieval: Retrieval | None = Field(default=None, exclude_if=operator.not_)
    histograms: dict[ClassNumber, Histogram] = Field(default={}, exclude_if=operator.not_)
    grouped_pairs: dict[ClassNumber, ImageCount] = Field(default={}, exclude_if=operator.not_)
    other_pairs: dict[ClassNumber, ImageCount] = Field(default={}, exclude_if=operator.not_)

    @property
    def total(self) -> int:
        """The number of test images."""
        return self.images + sum(count for *_, count in self.cells)

    @model_validator(mode="after")
    def _check_counts(self) -> Self:
        for c in self.labels.values():
            if not c.images + c.taken + c.unknown - self.images <= c.right <= min(c.images, c.taken):
                raise ValueError("the counts of a label contradict each other")
        return self


class Threshold(Frozen):
    """When an image gets a label, as chosen on validation images or folds, and what that gives on the test images."""

    probability: Share = Field(description="an image gets the label if its probability is above this, 0 to 1")
    recall: Share | None = Field(default=None, description="0 to 1")
    precision: Share | None = Field(default=None, description="0 to 1")
    specificity: OptionalShare = Field(default=None, description="0 to 1")


class ClassScores(Frozen):
    """The scores of one class over the test images of all training owners together, null where none are known."""

    name: Label = Field(description="name of the class")
    images: NonNegativeInt = Field(description="number of test images of the class")
    grouped_pairs: NonNegativeInt = Field(
        default=0, exclude_if=operator.not_, description="pairs of them that belong to one group, or are copies"
    )
    unknown: NonNegativeInt = Field(
        default=0, exclude_if=operator.not_, description="test images for which this label is unknown"
    )
    zero_shot: Share | None = Field(default=None, description="recall of the frozen backbone, 0 to 1")
    recall: Share | None = Field(
        default=None, description="share of the images of the class that are recognised, 0 to 1"
    )
    precision: Share | None = Field(
        default=None, description="share of the images taken for the class that are of it, 0 to 1"
    )
    f1: Share | None = Field(default=None, description="harmonic mean of precision and recall, 0 to 1")
    auc: Share | None = Field(default=None, description="area under the one-vs-rest ROC curve, 0 to 1")
    auc_error: OptionalShare = Field(
        default=None,
        description="the most by which `auc` can be off, 0 to 1. If it is null, `auc` and "
        "`average_precision` compare images of the same owner only",
    )
    average_precision: OptionalShare = Field(default=None, description="if multi-label, 0 to 1")
    threshold: Threshold | None = Field(default=None, exclude_if=operator.not_, description="see `evaluate.thresholds`")

    @property
    def recall_interval(self) -> Estimate | None:
        """The recall with its 95 % interval; None without images."""
        return share_interval(round((self.recall or 0.0) * self.images), self.images, self.grouped_pairs)


class Scores(Frozen):
    """Means over the classes that have test images, each class counting the same, 0 to 1."""

    recall: Share | None = Field(default=None, description="mean recall, also called balanced accuracy")
    precision: Share | None = None
    f1: Share | None = Field(default=None, description="macro F1")
    auc: Share | None = None
    auc_error: OptionalShare = None
    average_precision: OptionalShare = Field(default=None, description="if multi-label: mAP")
    retrieval: Retrieval | None = Field(
        default=None, exclude_if=operator.not_, description="with captions: the mean over owners"
    )


def add_up(predictions: Iterable[Predictions]) -> tuple[Cell, ...]:
    """The confusion matrix of several owners together, sorted."""
    counts: Counter[tuple[int, int]] = Counter()
    for one in predictions:
        for true, predicted, count in one.cells:
            counts[true, predicted] += count
    return tuple((*cell, count) for cell, count in sorted(counts.items()))


def class_scores(
    names: Sequence[str], predictions: Sequence[Predictions], zero_shot: Sequence[Predictions] = ()
) -> tuple[ClassScores, ...]:
    """The scores of each class, in the order of their names; none without predictions."""
    return _by_number(dict(enumerate(names)), predictions, zero_shot) if predictions else ()


def _by_number(
    names: Mapping[int, str], predictions: Sequence[Predictions], zero_shot: Sequence[Predictions] = ()
) -> tuple[ClassScores, ...]:
    rankings = _rankings(predictions)
    images, taken, right = class_totals(predictions)
    before, grouped = class_totals(zero_shot), Counter[int]()
    unknown = _unknown(predictions)
    for one in predictions:
        grouped.update(one.grouped_pairs)
    return tuple(
        ClassScores(
            name=name, images=images[c], unknown=unknown[c], zero_shot=_ratio(before[2][c], before[0][c]),
            recall=_ratio(right[c], images[c]), precision=_ratio(right[c], taken[c]),
            f1=_ratio(2 * right[c], images[c] + taken[c]), grouped_pairs=grouped[c], **rankings.get(c, {}),
        )
        for c, name in names.items()
    )  # fmt: skip


def macro(classes: Iterable[ClassScores]) -> Scores:
    """The means over the classes with test images. A class that no image was taken for has precision 0, as F1 has."""
    tested = [c for c in classes if c.images]
    if not tested:
        return Scores()
    means = {name: sum(getattr(c, name) or 0.0 for c in tested) / len(tested) for name in ("recall", "precision", "f1")}
    for name in ("auc", "auc_error", "average_precision"):
        if known := [value for c in tested if (value := getattr(c, name)) is not None]:
            means[name] = sum(known) / len(known)
    return Scores.model_validate(means)


def named_score(score: str, predictions: Sequence[Predictions]) -> float | None:
    """A value of `evaluate.score` other than `accuracy`, over the images of all these owners together."""
    scores = macro(_by_number({c: str(c) for c in class_totals(predictions)[0]}, predictions))
    return {"balanced_accuracy": scores.recall, "f1": scores.f1, "auc": scores.auc}[score]


def mean_scores(names: Sequence[str], predictions: Sequence[Predictions]) -> Scores:
    """The means over the classes, or in a run without classes those of retrieval over the owners."""
    found = [p.retrieval.model_dump() for p in predictions if p.retrieval]
    if names or not found:
        return macro(class_scores(names, predictions))
    return Scores(retrieval=Retrieval(**{name: sum(one[name] for one in found) / len(found) for name in found[0]}))


def ranking_scores(scores: Scores) -> dict[str, float]:
    """The scores that only several labels and captions have, by their usual names."""
    if r := scores.retrieval:
        return {
            "image-to-text recall@5": r.image_to_text_5,
            "text-to-image recall@1": r.text_to_image_1,
            "text-to-image recall@5": r.text_to_image_5,
        }
    return {} if scores.average_precision is None else {"mAP": scores.average_precision}


def weakest_first(classes: Iterable[ClassScores]) -> list[ClassScores]:
    """The classes with test images, those with the lowest recall first; of equal ones, those with more images."""
    return sorted((c for c in classes if c.images), key=lambda c: (c.recall or 0.0, -c.images, c.name))


def class_totals(predictions: Iterable[Predictions]) -> tuple[Counter[int], Counter[int], Counter[int]]:
    """By class: how many images it has, how many were taken for it, and how many of these rightly."""
    images, taken, right = Counter[int](), Counter[int](), Counter[int]()
    for one in predictions:
        for true, predicted, count in one.cells:
            images[true] += count
            taken[predicted] += count
            right[true] += count if true == predicted else 0
        for c, label in one.labels.items():
            images[c] += label.images
            taken[c] += label.taken
            right[c] += label.right
    return images, taken, right


def _unknown(predictions: Iterable[Predictions]) -> Counter[int]:
    """By label, for how many images it is unknown."""
    unknown = Counter[int]()
    for one in predictions:
        unknown.update({c: label.unknown for c, label in one.labels.items()})
    return unknown


def _ratio(part: int, whole: int) -> float | None:
    return part / whole if whole else None


def pooled_histograms(predictions: Sequence[Predictions]) -> dict[int, Histogram]:
    """The histogram of each class over all owners; none unless they count exactly the images of these owners."""
    pooled, total = Histogram.totals(one.histograms for one in predictions), sum(one.total for one in predictions)
    images, unknown = class_totals(predictions)[0], _unknown(predictions)
    is_whole = all(h.above() == (images[c], total - images[c] - unknown[c]) for c, h in pooled.items())
    return pooled if is_whole else {}


def _rankings(predictions: Sequence[Predictions]) -> dict[int, dict[str, Any]]:
    """By class, the fields of ClassScores that rank images. They come from the histograms where there are some.

    Otherwise they are means over the owners: an AUC counts by its pairs of images, and a precision by its images.
    """
    aucs, precisions = defaultdict[int, list[_Weighted]](list), defaultdict[int, list[_Weighted]](list)
    for one in predictions:
        images, unknown, total = class_totals([one])[0], _unknown([one]), one.total
        for c, value in one.auc.items():
            aucs[c].append((value, images[c] * (total - images[c] - unknown[c])))
        for c, label in one.labels.items():
            precisions[c].append((label.average_precision, label.images))
    found = {c: {"auc": _mean(aucs[c]), "average_precision": _mean(precisions[c])} for c in {*aucs, *precisions}}
    for c, histogram in pooled_histograms(predictions).items():
        if len(predictions) > 1:
            auc, error = histogram.auc() or (None, None)
            precision = histogram.average_precision() if precisions[c] else None
            found[c] = {"auc": auc, "auc_error": error, "average_precision": precision}
        elif aucs[c]:  # a single owner has ranked all images itself, and has kept four digits or more
            found[c]["auc_error"] = 5e-5
    return found


def _mean(parts: Sequence[_Weighted]) -> float | None:
    total = sum(weight for _, weight in parts)
    return min(1.0, sum(value * weight for value, weight in parts) / total) if total else None
