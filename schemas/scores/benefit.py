"""What an owner gains by joining: its test accuracy with the federation's model, beside what it has without."""

import operator
from collections.abc import Iterable, Sequence
from statistics import fmean

from pydantic import Field

from quorate.schemas.base import Frozen, Label, Name
from quorate.schemas.scores._paired import WIDEST, Difference
from quorate.schemas.scores.class_changes import ClassChanges
from quorate.schemas.scores.class_scores import Share
from quorate.schemas.scores.intervals import Estimate


class _Accuracies(Frozen):
    zero_shot: Share | None = Field(None, description="the frozen backbone, 0 to 1; null without a text tower")
    commonest: Share | None = Field(None, description="always naming the owner's commonest training class, 0 to 1")
    alone: Share = Field(description="logistic regression on the owner's own images, 0 to 1")
    joint: Share = Field(description="the model that the method has trained, 0 to 1")
    personal: Share | None = Field(None, description="with `evaluate.personal`: that model, adapted, 0 to 1")

    @property
    def federation(self) -> float:
        """The accuracy of the model that the owner gets by joining."""
        return self.joint if self.personal is None else self.personal


class Baselines(_Accuracies):
    """What an owner reports: accuracies on the same test images.

    variance: of federation minus alone, as in `Paired`.
    """

    variance: Share


class Gain(_Accuracies):
    """The accuracies of one owner, or their means over the owners."""

    gain: float = Field(description="personal, or else joint, minus alone, -1 to 1")
    margin: float = Field(description="half the width of the interval of the gain, as in `Difference`")

    @classmethod
    def of(cls, owners: Sequence[Baselines], answer: Difference | None) -> "Gain":
        """The mean over owners, with the margin of the answer to their question."""
        means = {name: _mean(getattr(owner, name) for owner in owners) for name in _Accuracies.model_fields}
        gain = round(fmean(owner.federation - owner.alone for owner in owners), 6)
        return cls.model_validate(means | {"gain": gain, "margin": answer.margin if answer else WIDEST})


class OverallGain(Frozen):
    """The gain of joining over all test images. As in the headline, each image counts the same."""

    images: int = Field(description="number of test images")
    alone: Share = Field(description="the accuracy if each owner uses a model of its own images, 0 to 1")
    joined: Share = Field(description="the same with the personal models, or else with the joint one, 0 to 1")
    gain: Estimate = Field(description="joined minus alone, -1 to 1, with a 95 % interval that stands by itself")


class Question(Frozen):
    """Whether a model of the run is better than another one, on the test images of each owner and on average."""

    mean: Difference | None = Field(default=None, description="each owner counting the same; null if it was not asked")
    owners: dict[Name, Difference] = Field(default={}, description="by the owner of the test images")
    models: int = Field(default=0, exclude_if=operator.not_, description="the most that one owner has scored of others")
    not_asked: str = Field(default="", exclude_if=operator.not_, description="why there is no answer")


class Change(ClassChanges, Question):
    """The result of a run with `start_from` against the earlier model, on the classes that both know."""

    classes: dict[Label, Difference] = Field({}, description="recall on the test images of all owners together")
    untested: tuple[Label, ...] = Field((), description="classes without a test image")


class Benefit(Frozen):
    """The federation against each owner alone.

    `mean` and `clients` have the accuracies of all models for the first question, or if `balanced` for the second.
    """

    balanced: bool = Field(False, description="whether all classes of an owner count the same in these accuracies")
    baseline: str = Field("", description="the method, if it is a baseline and no federation")
    overall: OverallGain | None = Field(
        None, exclude_if=operator.not_, description="null unless all owners were compared by their plain accuracy"
    )
    mean: Gain
    clients: dict[Name, Gain]
    never_found: tuple[Label, ...] = Field((), description="classes of which no personal model finds a test image")
    lost: dict[Name, tuple[Label, ...]] = Field(
        {}, exclude_if=operator.not_, description="classes that a personal model finds far less often than the joint"
    )
    own_images: Question | None = Field(
        None, exclude_if=operator.not_, description="question 1: joint against alone on the owner's images as they are"
    )
    equal_classes: Question | None = Field(
        None, exclude_if=operator.not_, description="question 2: each class counts the same, also when alone is fitted"
    )
    other_owners: Question | None = Field(
        None, exclude_if=operator.not_, description="question 3: joint against the own models of the other owners"
    )
    personal: Question | None = Field(
        None, exclude_if=operator.not_, description="personal against alone: question 1, or if `balanced` question 2"
    )
    counting_images: tuple[Name, ...] = Field(
        (), exclude_if=operator.not_, description="owners whose intervals treat each image as a patient"
    )


def _mean(values: Iterable[float | None]) -> float | None:
    """None if any value is unknown, so that all means are over the same owners."""
    listed = list(values)
    known = [value for value in listed if value is not None]
    return fmean(known) if len(known) == len(listed) else None
