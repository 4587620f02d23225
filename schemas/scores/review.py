"""How far a review of the labels has shaped the images that a score is about.

A changed label counts only if its image is tested, as all are with cross-validation. An image that is left out counts
unless a given split keeps it for training.
"""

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
    uncounted: bool = Field(default=False, exclude_if=operator.not_)


class Review(Frozen):
    """How a review shaped the test."""

    tested: NonNegativeInt = Field(description="tested images")
    changed: NonNegativeInt = Field(description="those with corrected labels")
    left_out: NonNegativeInt = Field(description="images removed before testing")
    uncounted: bool = Field(default=False, exclude_if=operator.not_, description="reviewed, but not fully counted")
    unknown: tuple[str, ...] = Field(
        default=(), exclude_if=operator.not_, description="sites (or `pool`) without counts"
    )

    @property
    def has_shaped_the_test(self) -> bool:
        """Whether it has changed or left out an image, or has taken place without a full record."""
        return bool(self.changed or self.left_out or self.uncounted)
