"""What `quorate evaluate` finds: the scores of a model on labelled images. Shares are 0 to 1."""

import operator
from typing import Annotated

from pydantic import Field

from quorate.schemas.base import Frozen
from quorate.schemas.objective import Objective
from quorate.schemas.scores.class_scores import Cell, OptionalShare
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import Estimate
from quorate.schemas.scores.review import Review

OptionalEstimate = Annotated[Estimate | None, Field(exclude_if=operator.not_)]
OptionalCount = Annotated[int, Field(exclude_if=operator.not_)]


class ScoresOfClass(Frozen):
    """One class against all others. A score is null if there are no images to measure it on.

    With multi-label data, only the images count for which the label is known.
    """

    name: str
    images: int
    sensitivity: Estimate | None = Field(description="share of its images that are recognised; also called recall")
    specificity: Estimate | None = Field(description="share of the other images that are not taken for it")
    precision: Estimate | None = Field(description="share of the images taken for it that are of it")
    auc: Estimate | None = Field(description="area under the ROC curve")
    average_precision: OptionalEstimate = Field(default=None, description="multi-label only")
    threshold: OptionalShare = Field(default=None, description="if multi-label: above it, an image gets the label")
    unknown: OptionalCount = Field(default=0, description="images of which the data do not say whether they have it")


class Flags(Frozen):
    """How often the model doubts. A share is null if the model does not have the flag."""

    unfamiliar: Estimate | None = Field(description="share of the images that are unlike those of the training")
    answered: Estimate | None = Field(description="share of the images on which the model is not unsure")
    error_when_answered: Estimate | None = Field(description="share of the answered images that are wrong")


class Scores(Frozen):
    """The scores on a set of images."""

    images: int
    groups: int = Field(description="patients or other groups; an image without a group and without a copy is one")
    accuracy: Estimate = Field(description="if multi-label, the share of images whose known labels are right")
    balanced_accuracy: Estimate | None = Field(description="mean sensitivity of the classes that have images")
    auc: Estimate | None = Field(description="mean over the classes that have one, and the means of their bounds")
    classes: tuple[ScoresOfClass, ...] = Field(description="those of the model, and then those that it lacks")
    flags: Flags
    mean_auc: OptionalEstimate = Field(default=None, description="if multi-label: `auc` with its own interval")
    average_precision: OptionalEstimate = Field(default=None, description="mAP: mean over the labels that have an AUC")
    unknown: OptionalCount = Field(default=0, description="the sum of that of the classes")


class Bin(Frozen):
    """The answers whose probabilities are in the same tenth."""

    answers: int
    probability: float = Field(description="their mean probability")
    right: Estimate = Field(description="the share of them that is right")


class Calibration(Frozen):
    """Whether probabilities mean what they say: that of the likeliest class, or with several labels that of each."""

    gap: float = Field(description="mean probability minus the share that is right; above 0 the model is too sure")
    error: float = Field(description="expected calibration error: the gaps of the bins without sign, by their size")
    bins: tuple[Bin, ...]


class Mistake(Frozen):
    """An image that the model gets wrong."""

    image: str
    labels: tuple[str, ...]
    predicted: tuple[str, ...] = Field(description="without the labels that are unknown for this image")
    probability: float = Field(description="of the wrong class; if multi-label, of the surest wrong decision")


class Gain(Frozen):
    """The scores of the model minus those of the other one, on the same images."""

    accuracy: Estimate
    p: float = Field(description="two-sided, by McNemar's test for groups; below 0.05 the interval excludes 0")
    only_model: int = Field(description="images that only the model gets right")
    only_other: int = Field(description="images that only the other model gets right")
    mean_auc: OptionalEstimate = Field(default=None, description="if multi-label: over those that both models have")
    mean_auc_p: OptionalShare = Field(default=None, description="its two-sided p, by DeLong's test for groups")


class Seen(Frozen):
    """The images that the run of a model, or a run that it started from, has learned from."""

    images: tuple[str, ...] = Field(description="training and validation images, and their copies")
    same_group: tuple[str, ...] = Field(description="other images of their patients or groups")
    is_complete: bool = Field(description="false if the model may have learned from other images too")


class Evaluation(Frozen):
    """A model on labelled images. `model_dump()` gives what `quorate evaluate --json` prints."""

    model: str = Field(description="its run and version, and its variant or owner if it has one")
    sha256: str = Field(description="of its tensors")
    objective: Objective
    headline: Headline = Field(description="on the images that the model has not learned from")
    scores: Scores = Field(description="on all images")
    unseen: Scores | None = Field(description="without those of `seen`; null if that leaves all images, or none")
    by: dict[str, dict[str, Scores]] = Field(description="on all images, for each value of each column")
    confusion: tuple[Cell, ...] = Field(description="[class, predicted class, images], by place in `scores.classes`")
    calibration: Calibration
    lacking: tuple[str, ...] = Field(description="classes that the model lacks; their images count as wrong")
    seen: Seen | None = Field(description="null if the record of the run's split is not on this machine")
    is_vouched_for: bool = Field(
        default=False, exclude_if=operator.not_, description="with --unseen: the user states that no image was learned"
    )
    mistakes: tuple[Mistake, ...] = Field(description="all of them, the surest first")
    unreadable: tuple[str, ...] = Field(description="why files were left out, a line for each")
    notes: tuple[str, ...] = Field(description="on the model, and on how the images were read")
    review: Review | None = Field(default=None, exclude_if=operator.not_, description="if one has shaped the images")
    options_of_run: str = Field(default="", description="the options for reading that were taken over from the run")
    other: "Evaluation | None" = Field(default=None, description="a second model on the same images")
    gain: Gain | None = Field(default=None, description="over the second model, on the classes that both know")
    unseen_gain: Gain | None = Field(default=None, description="the same on the images that neither model has seen")

    @property
    def accuracy(self) -> float:
        """The accuracy on all images."""
        return self.scores.accuracy.value

    def __repr__(self) -> str:
        return f"<evaluation of {self.model}: {self.headline.name} {self.headline}>"


class Accuracy(Frozen):
    """The accuracy on the images of one owner, or of all."""

    images: int
    accuracy: Estimate


class EvaluationAtSites(Frozen):
    """A model on the images of sites, as far as their policies let the scores leave."""

    run: str = Field(description="the run that has asked the sites")
    headline: Headline
    total: Accuracy | None = Field(description="of all owners together; null if no score has arrived")
    owners: dict[str, Accuracy]
    classes: tuple[ScoresOfClass, ...] = Field(description="of the owners that report scores per class")
    without_scores: tuple[str, ...] = Field(description="sites that have refused, or have not answered in time")
    warnings: tuple[str, ...]
    left_out: int = Field(default=0, description="images that the model has learned from, or from whose groups")
    review: Review | None = Field(default=None, exclude_if=operator.not_, description="as in the report of the run")
