"""How many images of each class the model for visitors finds, and the share of zero-shot that follows from this."""

import operator
from collections.abc import Sequence
from typing import Literal, Self

from pydantic import Field, model_validator

from quorate.schemas.base import Frozen, Label
from quorate.schemas.scores.class_scores import ImageCount, Share
from quorate.schemas.scores.intervals import effective_size
from quorate.schemas.scores.overall import has_lost
from quorate.schemas.zero_shot_share import STEPS

KEPT = 0.75
"""Of the images of each class that the model finds without zero-shot, the mix must still find so many."""


class MixCounts(Frozen):
    """The test and validation images of one class, and how many of them are found.

    main: by the main model. mixed: by the model for visitors, at each of the `shares` of zero-shot.
    """

    images: ImageCount = 0
    grouped_pairs: ImageCount = 0
    main: ImageCount = 0
    mixed: tuple[ImageCount, ...] = Field(default=(0,) * STEPS, min_length=STEPS, max_length=STEPS)

    @model_validator(mode="after")
    def _check_sizes(self) -> Self:
        if max(self.main, *self.mixed) > self.images:
            raise ValueError("more images are found than there are")
        return self

    @classmethod
    def total(cls, parts: Sequence["MixCounts"]) -> "MixCounts":
        """Return the sum of those of several owners."""
        return cls.model_construct(
            images=sum(part.images for part in parts),
            grouped_pairs=sum(part.grouped_pairs for part in parts),
            main=sum(part.main for part in parts),
            mixed=tuple(sum(part.mixed[step] for part in parts) for step in range(STEPS)),
        )

    @property
    def units(self) -> float:
        """How many independent images these are worth."""
        return effective_size(self.images, self.grouped_pairs)

    def is_behind(self, step: int) -> bool:
        """Whether the model for visitors finds clearly fewer than the main model."""
        return self.images > 0 and has_lost(self.mixed[step], self.main, self.units / self.images)

    def bears(self, step: int) -> bool:
        """Whether the class is kept with this share. The kept part must also be two standard errors above a half."""
        found, unmixed = self.mixed[step], self.mixed[0]
        if found > unmixed or not unmixed:
            return True
        least = max(KEPT, 1 / 2 + (unmixed * self.units / self.images) ** -0.5)
        return found >= least * unmixed and (found == unmixed or not self.is_behind(step))


class Found(Frozen):
    """Numbers of images of one class."""

    images: int
    main: int = Field(description="found by the main model")
    visitors: int = Field(description="found by the model for new owners")


Reason = Literal["", "loses", "guesses", "few", "no counts", "privacy"]


class Visitors(Frozen):
    """The model for new owners, on the training owners' test and validation images."""

    share: Share = Field(description="the weight of zero-shot in the mix")
    asked: Share = Field(description="`model.zero_shot_for_visitors`")
    reason: Reason = Field(description="why the share is lower")
    limiting: tuple[Label, ...] = Field((), exclude_if=operator.not_, description="the classes that have lowered it")
    lost: tuple[Label, ...] = Field((), exclude_if=operator.not_, description="far behind the main model")
    classes: dict[Label, Found]
