"""How far a review of the labels has shaped the images that a score is about."""

import operator
from typing import Annotated

from pydantic import Field, NonNegativeInt

from quorate.schemas.base import Frozen

_Count = Annotated[int, Field(ge=0, le=2**53)]


class ReviewCounts(Frozen):
    """The counts of a site, or of the pool. See `Review`."""

    tested: _Count
    changed: _Count
    left_out: _Count


class Review(Frozen):
    """What a review has done to the test."""

    tested: NonNegativeInt = Field(description="tested images")
    changed: NonNegativeInt = Field(description="those with a corrected label")
    left_out: NonNegativeInt = Field(description="further images that could have been tested")
    unknown: tuple[str, ...] = Field((), exclude_if=operator.not_, description="sites (or `pool`) that gave no counts")

    @property
    def has_shaped_the_test(self) -> bool:
        """Whether it is known to have changed or left out an image."""
        return bool(self.changed or self.left_out)
