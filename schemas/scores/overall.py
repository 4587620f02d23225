"""The accuracy over the test images of all owners, and how many images a verdict needs."""

import operator

from pydantic import Field

from quorate.schemas.base import Frozen, Name
from quorate.schemas.scores.class_scores import Share
from quorate.schemas.scores.intervals import Estimate

FEWEST_OF_OWNER, FEWEST_OF_CLASS = 10, 4
"""The independent test images that a warning about an owner or a class needs. A patient or other group counts once."""


class Overall(Frozen):
    """Here each test image counts the same, so a small owner counts little."""

    accuracy: Estimate
    zero_shot: Share | None = Field(description="on the same images")
    right: int = Field(description="number of right answers")
    images: dict[Name, int] = Field(description="number of test images per owner")
    units: dict[Name, float] = Field({}, exclude_if=operator.not_, description="independent images, where fewer")

    def units_of(self, owner: str) -> float:
        """Return how many independent images the test of an owner is worth."""
        return self.units.get(owner, self.images.get(owner, 0))


def has_lost(found: int, before: int, units_per_image: float) -> bool:
    """Whether a model finds a third fewer images of a class than another one: enough images, and of two patients."""
    missed = before - found
    return 3 * missed >= before and missed >= FEWEST_OF_CLASS and missed * units_per_image > 1
