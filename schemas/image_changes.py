"""What a site says about the images that have changed since an earlier run (docs/grow.md)."""

import operator
from typing import Annotated, Self

from pydantic import Field, StringConstraints

from quorate.schemas.base import Frozen, Label

KEPT_VERSIONS = 12
"""A site remembers so many versions of its images and their split, and compares a new run with each."""

Count = Annotated[int, Field(ge=0, le=2**53)]


class ImageChanges(Frozen):
    """How a site's training images differ from those of an earlier run.

    added, removed: images that the site did not have then, or no longer has. An image that has only moved into or out
    of the training is neither. altered: images that were relabelled, edited or copied.
    classes: those with added, removed or moved images; None if the site withholds them. altered_classes: likewise.
    shrinks_class: some class has lost more images than it has gained.
    filled_folds: the classes that have such an image in every fold; None unless both runs have folds.
    validation: how many validation images differ. Only captions have sums of these.
    is_disjoint: the two runs certainly share no image.
    """

    added: Count = 0
    removed: Count = 0
    altered: Count = 0
    classes: tuple[Label, ...] | None = None
    altered_classes: tuple[Label, ...] = Field(default=(), exclude_if=operator.not_)
    shrinks_class: bool = Field(default=False, exclude_if=operator.not_)
    filled_folds: tuple[Label, ...] | None = Field(default=None, exclude_if=lambda filled: filled is None)
    validation: Count = Field(default=0, exclude_if=operator.not_)
    is_disjoint: bool = Field(default=False, exclude_if=operator.not_)

    @property
    def images(self) -> int:
        """How many training images have changed."""
        return self.added + self.removed + self.altered

    @property
    def has_shrunk(self) -> bool:
        """Whether the site has fewer images than before, in all or in some class."""
        return self.removed > self.added or self.shrinks_class

    def reversed(self) -> Self:
        """Return the changes from the later run to the earlier one. Any class with new images may have shrunk then."""
        return self.model_copy(update={"added": self.removed, "removed": self.added, "shrinks_class": self.added > 0})


ChangesByVersion = Annotated[
    dict[Annotated[str, StringConstraints(max_length=64)], ImageChanges], Field(max_length=KEPT_VERSIONS)
]
"""By the `Digests.version` of the earlier runs."""
