"""Two models on the same test images: what an owner reports of them, and the interval of their difference.

The images of a patient, a video or another group, and the copies of a picture, form a unit. Units are independent;
images are not. The variance is that of McNemar's test for clusters (Durkalski et al., 2003), with weights.
"""

import operator
from collections.abc import Sequence
from math import sqrt
from statistics import NormalDist
from typing import Literal

from pydantic import Field

from quorate.schemas.base import Frozen
from quorate.schemas.scores.class_scores import ImageCount, Share
from quorate.schemas.scores.intervals import Estimate, Z

Asked = Literal[
    "own_images", "equal_classes", "other_owners", "personal", "earlier", "probe",
    "auc_own_images", "auc_other_owners", "auc_personal", "auc_earlier", "recall_earlier",
]  # fmt: skip
"""What an owner can be asked: the three questions, and the gains of its personal model, since `start_from`, and over
a frozen probe. With captions, `earlier` compares accuracies, and the others compare mean recalls."""

BY_AUC: dict[Asked, Asked] = {
    "own_images": "auc_own_images",
    "other_owners": "auc_other_owners",
    "personal": "auc_personal",
    "earlier": "auc_earlier",
}
"""With several labels, these questions have a second answer, with mean AUCs in place of the accuracies."""

RISK_OF_MEANS, RISK_OF_DETAILS = 0.04, 0.01
"""The chance that any interval of a run misses: of the means over owners, and of single owners and classes."""

FOLD_FACTOR = 2
"""By how much cross-validation can raise a variance (see `of_folds`)."""

WIDEST = 2.0
"""A margin that covers all differences between two accuracies."""


class Paired(Frozen):
    """The accuracies of two models on the test images of one owner. The weights of these images add up to 1.

    before: of a model without the federation, or of the earlier one. after: of the model that the run has made.
    variance: of their difference: the sum over units of the squared, weighted difference.
    cubes: the sum of the cubed weights of the units. models: how many `before` is the mean of, if they are others'.
    """

    before: Share
    after: Share
    variance: Share
    cubes: Share
    images: ImageCount
    models: ImageCount = Field(default=0, exclude_if=operator.not_)


class Difference(Frozen):
    """The accuracies or mean AUCs of two models on the same images, and how sure their difference is."""

    before: Share = Field(description="alone, or in `change` the earlier model, 0 to 1")
    after: Share = Field(description="the model that the run has made, 0 to 1")
    gain: float = Field(description="after minus before, -1 to 1")
    margin: float | None = Field(
        description="half the width of the interval of the gain, as a share. With 95 % all intervals of a run hold"
    )

    @property
    def sign(self) -> int:
        """1 if the whole interval is above zero, -1 if it is below, else 0."""
        if self.margin is None or abs(self.gain) <= self.margin:
            return 0
        return 1 if self.gain > 0 else -1


def quantile(risk: float, intervals: int) -> float:
    """The normal quantile with which so many intervals together miss with at most this chance (Bonferroni)."""
    return NormalDist().inv_cdf(1 - risk / (2 * max(1, intervals)))


def shared(part: Paired, owners: int) -> Paired:
    """The part as it enters a mean if up to so many owners test on each of its units.

    The square of a sum of m terms is at most m times the sum of their squares, and its cube m * m times that of their
    cubes. So the mean is no surer than if each unit were summed over its owners. The result may exceed a Share.
    """
    return part.model_copy(update={"variance": owners * part.variance, "cubes": owners**2 * part.cubes})


def of_folds(pair: Paired) -> Paired:
    """The pair with twice its variance, for images that were tested by cross-validation.

    Each image then also trains the models that test the others. What two images do to each other counts twice in the
    mean, and the variance of single images has it only once. benchmarks/false_claims.py has a simulation.
    """
    return pair.model_copy(update={"variance": min(1.0, FOLD_FACTOR * pair.variance)})


def difference(parts: Sequence[Paired], z: float, *, by_images: bool = False) -> Difference:
    """The mean of independent parts, with a margin of z standard errors. by_images: else each part counts the same.

    With n equal units, the cubes add two more units on which the models differ. That keeps the interval from vanishing
    if there are none. Heavy units add more, because a few of them can agree by chance.
    """
    sizes = [max(1, part.images) if by_images else 1 for part in parts]
    total = sum(sizes)
    weighted = [(size / total, part) for size, part in zip(sizes, parts, strict=True)]
    before = round(sum(weight * part.before for weight, part in weighted), 9)
    after = round(sum(weight * part.after for weight, part in weighted), 9)
    variance = sum(weight**2 * part.variance + 2 * weight**3 * part.cubes for weight, part in weighted)
    return Difference(before=before, after=after, gain=round(after - before, 6), margin=min(WIDEST, z * sqrt(variance)))


def tested(parts: Sequence[Paired]) -> tuple[Estimate, float]:
    """The difference over all images of the parts, with a 95 % interval that stands by itself, and its two-sided p."""
    found = difference(parts, z=1.0, by_images=True)
    value, error = round(found.after - found.before, 9), found.margin or 1.0
    estimate = Estimate(value=value, low=max(-1.0, value - Z * error), high=min(1.0, value + Z * error))
    return estimate, 2 * NormalDist().cdf(-abs(value) / error)
