"""What `quorate adapt` records about a model. An adapter file has it among its facts."""

import operator
from typing import Literal

from pydantic import Field, PositiveInt

from quorate.schemas.base import Frozen, Sha256, Shown
from quorate.schemas.scores._paired import Difference
from quorate.schemas.scores.class_scores import Share
from quorate.schemas.scores.review import Review
from quorate.schemas.splits import Keys

ShareSource = Literal["images", "run", "user"]


class ClassShares(Frozen):
    """How common the labelled classes are."""

    of: dict[Shown, Share] = Field(description="by class; they add up to 1")
    source: ShareSource = Field(description="the labelled images, the test images of the parent's run, or `--share`")
    kept: bool = Field(description="the model expects these shares; otherwise it treats all classes as equally common")


class AdaptationCheck(Frozen):
    """The adapted model beside two others, by balanced accuracy on images that none of them has learned from.

    `after` is the adapted model in both comparisons, and each `margin` is that of a 95 % interval.
    `plain_given` and `plain_alone` compare the plain accuracy, for classes with the `shares` of the adaptation.
    """

    images: PositiveInt = Field(description="number of images that were scored")
    given: Difference = Field(description="`before` is the model that was adapted")
    alone: Difference = Field(description="`before` is a model of the new labels alone")
    plain_given: Difference | None = Field(None, exclude_if=operator.not_, description="as `given`")
    plain_alone: Difference | None = Field(None, exclude_if=operator.not_, description="as `alone`")
    review: Review | None = Field(default=None, exclude_if=operator.not_, description="if one has shaped these images")
    never_named: tuple[Shown, ...] = Field(
        default=(), exclude_if=operator.not_, description="with kept shares: scored classes that were never the answer"
    )
    lost: tuple[Shown, ...] = Field(
        default=(), exclude_if=operator.not_, description="classes that the original model finds far more often"
    )


class Adaptation(Frozen):
    """One step of `quorate adapt`."""

    parent: Shown = Field(description="the model that was adapted, as `RUN@VERSION`")
    parent_sha256: Sha256 = Field(description="of that model's tensors")
    images: PositiveInt = Field(description="number of labelled images")
    contents: Keys = Field(repr=False, description="short hashes of these images, as in the record of a split")
    file_sha256: Sha256 = Field(description="of the file that the parent was taken from, which may hold more models")
    new_classes: tuple[Shown, ...] = Field((), description="classes that the parent lacked; they come last")
    unlabelled: tuple[Shown, ...] = Field((), description="classes without new images, which the parent decides on")
    check: AdaptationCheck | None = Field(None, description="null if there were too few images")
    shares: ClassShares | None = Field(None, exclude_if=operator.not_, description="if the classes are uneven")
