"""The one score that stands for a model, in runs, at sites and in `evaluate`, and its wording."""

import operator
from math import ceil, floor
from typing import Literal, Self

from pydantic import Field, NonNegativeInt

from quorate.schemas.base import Frozen
from quorate.schemas.scores.intervals import Estimate

Measure = Literal["accuracy", "AUC", "recall"]
"""The accuracy with one class per image, the mean AUC with several labels, and the mean recall with captions."""

Unstated = Literal["untested", "kept_at_sites", "noise", "near_copies", "seen"]
"""Why no score is stated."""

REASONS: dict[Unstated, str] = {
    "untested": "no test image was scored",
    "kept_at_sites": "the sites keep their scores",
    "noise": "the test images are too few for the noise",
    "near_copies": "too many test images have a near copy in training",
    "seen": "the model has learned from all these images, or from their patients or groups",
}

NAMES: dict[Measure, str] = {"accuracy": "accuracy", "AUC": "mean AUC", "recall": "mean recall"}
BALANCED = "balanced accuracy"

RARE_CLASS = "has_rare_class"
"""The metric of an owner whose private model has found a rare class in its noisy counts."""

VALIDATION_SCORES = {"auc": "validation_auc", "recall": "validation_recall", "accuracy": "validation"}
"""An owner's metrics for these measures on its validation images. The first that is known picks the best version."""
VALIDATION_IMAGES = "validation_examples"
"""The metric with the number of those images."""


class Headline(Frozen):
    """The score over all test images, with their number and a 95 % interval. Shares are 0 to 1."""

    measure: Measure = Field(default="accuracy", description="AUC with several labels, recall with captions")
    score: Estimate | None = Field(default=None, description="null if none is stated")
    images: NonNegativeInt = Field(default=0, description="number of test images")
    units: float = Field(default=0.0, ge=0, description="how many independent images they are worth")
    zero_shot: float | None = Field(default=None, description="the score without training, on the same images")
    commonest: float | None = Field(
        default=None, description="the share of the commonest class, which is the accuracy of always naming it"
    )
    is_noisy: bool = Field(
        default=False, description="all figures come from noisy counts, in which a private group counts once"
    )
    is_balanced: bool = Field(
        default=False,
        exclude_if=operator.not_,
        description="the accuracies are means of the classes' recalls, because noisy counts show a rare class",
    )
    noise: float = Field(
        default=0.0, ge=0, exclude_if=operator.not_, description="variance of the noisy count of right answers"
    )
    unstated: Unstated | None = Field(default=None, description="why `score` is null")

    @property
    def value(self) -> float | None:
        """The score without its interval."""
        return self.score.value if self.score else None

    @property
    def name(self) -> str:
        """What texts call the measure."""
        return BALANCED if self.is_balanced else NAMES[self.measure]

    @property
    def reason(self) -> str:
        """Why no score is stated; empty if one is."""
        return "" if self.score else REASONS[self.unstated or "untested"]

    def without_score(self, why: Unstated) -> Self:
        """Return it with the number of images alone."""
        return self.model_copy(update={"score": None, "zero_shot": None, "commonest": None, "unstated": why})

    @property
    def cell(self) -> str:
        """The score for a table that has the number of images in a column, e.g. `88.6 % (80 to 94)`."""
        return f"{self._percent(self.score)} ({bounds(self.score)})" if self.score else "–"

    def __str__(self) -> str:
        """Return e.g. `88.6 % on 88 test images (95 % interval 80 to 94)`, or `not stated, because ...`."""
        if self.score is None:
            return f"not stated, because {self.reason}"
        images = f"{'about ' if self.is_noisy else ''}{self.images:,} test image{'' if self.images == 1 else 's'}"
        return f"{self._percent(self.score)} on {images} (95 % interval {bounds(self.score)})"

    def _percent(self, score: Estimate) -> str:
        return f"about {100 * score.value:.0f} %" if self.is_noisy else f"{100 * score.value:.1f} %"


def bounds(score: Estimate) -> str:
    """Return an interval in whole percent, rounded outwards, e.g. `80 to 94`."""
    return f"{floor(round(100 * score.low, 6))} to {ceil(round(100 * score.high, 6))}"
