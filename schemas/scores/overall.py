"""The accuracy over the test images of all owners, and how many images a verdict needs."""

import operator

from pydantic import Field

from quorate.schemas.base import Frozen, Name
from quorate.schemas.scores._scored import Estimate
from quorate.schemas.scores.class_scores import Share

FEWEST_OF_OWNER, FEWEST_OF_CLASS = 10, 4
"""The independent test images that a warning about an owner or a class needs. A patient or other group counts once."""

WIDE = 0.4
"""An accuracy whose interval is wider is not shown without it."""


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

    @property
    def units_of_all(self) -> float:
        """How many independent images this accuracy is worth."""
        return sum(self.images.values()) ** 2 / sum(n**2 / self.units_of(owner) for owner, n in self.images.items())

    @property
    def units_of_mean(self) -> float:
        """The same for the owners' mean. For owners of 160, 3 and 3 images it is 13."""
        return len(self.images) ** 2 / sum(1 / self.units_of(owner) for owner in self.images)

    @property
    def small_owners(self) -> list[str]:
        """Those with too few images for a verdict, the smallest first."""
        return sorted((owner for owner in self.images if self.units_of(owner) < FEWEST_OF_OWNER), key=self.units_of)

    @property
    def is_mean_noisy(self) -> bool:
        """Whether a few images can sway the owners' mean."""
        return bool(self.small_owners) or 2 * self.units_of_mean < self.units_of_all

    @property
    def is_mean_swayed(self) -> bool:
        """Whether it is noisy, and the owners are so unequal that this accuracy is the better figure."""
        return self.is_mean_noisy and 1.2 * self.units_of_mean < self.units_of_all

    @property
    def needs_counts(self) -> bool:
        """Whether the mean alone would mislead: it is swayed, or it or one of its owners rests on next to nothing."""
        is_tiny = self.units_of_mean < FEWEST_OF_OWNER or min(map(self.units_of, self.images)) < FEWEST_OF_CLASS
        return is_tiny or self.accuracy.high - self.accuracy.low > WIDE or self.is_mean_swayed


def has_lost(found: int, before: int, units_per_image: float) -> bool:
    """Whether a model finds a third fewer images of a class than another one: enough images, and of two patients."""
    missed = before - found
    return 3 * missed >= before and missed >= FEWEST_OF_CLASS and missed * units_per_image > 1
