"""Reasons not to trust the scores of a run: near copies of test images, and owners whose labels contradict."""

import operator
from collections.abc import Mapping
from math import sqrt
from pathlib import Path
from typing import Literal

from pydantic import Field, NonNegativeInt

from quorate.schemas.base import Frozen, Label, Name
from quorate.schemas.scores._paired import quantile
from quorate.schemas.scores.class_scores import Share

SEARCHED, FOUND = "copies_searched", "near_copies"
"""What an owner reports: for how many test images a near copy was sought, and how many have one."""

USUAL_SHARE, USUAL_SHARE_OF_OWNER = 0.15, 0.25
"""The shares of test images with a near copy that harmless look-alikes can explain: in all, and at a single owner."""


class CopyCounts(Frozen):
    """Test images with a near-duplicate among the training or validation images."""

    searched: NonNegativeInt = Field(description="test images for which a near-duplicate was sought")
    found: NonNegativeInt = Field(description="those that have one")
    accuracy_of_others: Share | None = Field(default=None, description="null, except in some stored reports")

    def exceeds(self, share: float, tests: int = 1) -> bool:
        """Whether clearly more than this share has a near copy. tests: how many such questions are asked at once."""
        noise = quantile(0.05, tests) * sqrt(self.searched * share * (1 - share))
        return self.found > max(2.0, self.searched * share + noise)


class NearCopies(CopyCounts):
    """The counts of all owners together."""

    is_inflated: bool = Field(description="whether there are so many that the run states no score")
    owners: dict[Name, CopyCounts] = Field({}, description="the owners that have clearly too many by themselves")

    @classmethod
    def of(cls, owners: Mapping[str, CopyCounts]) -> "NearCopies":
        """The sums, and the verdict on them."""
        searched, found = (sum(getattr(c, name) for c in owners.values()) for name in ("searched", "found"))
        total = CopyCounts(searched=searched, found=found)
        most = {name: c for name, c in sorted(owners.items()) if c.exceeds(USUAL_SHARE_OF_OWNER, len(owners))}
        return cls(**dict(total), is_inflated=bool(most) or total.exceeds(USUAL_SHARE), owners=most)


class Contradiction(Frozen):
    """Two sides of owners that give the same kinds of images different labels."""

    classes: tuple[Label, ...] = Field(description="those that are exchanged; empty if that is unknown")
    fewer: tuple[Name, ...] = Field(description="the side with fewer owners, or one of two equal sides")
    more: tuple[Name, ...] = Field(description="the other side; empty if each owner contradicts most others")
    zero_shot_agrees_with: Literal["fewer", "more"] | None = Field(default=None, description="null if unclear")


class Trust(Frozen):
    """What the checks of a run have found that speaks against its scores."""

    near_copies: NearCopies | None = Field(default=None, exclude_if=operator.not_, description="null if not searched")
    contradictions: tuple[Contradiction, ...] = Field(default=(), exclude_if=operator.not_)
    left_out: NonNegativeInt = Field(
        default=0,
        exclude_if=operator.not_,
        description="test images that no score counts, because the model has learned from their group or a copy",
    )

    @property
    def has_too_many_near_copies(self) -> bool:
        """Whether so many remain on both sides of the split that the run states no score."""
        return bool(self.near_copies and self.near_copies.is_inflated)


def examples_file(folder: Path, run: str) -> Path:
    """The table of a run's near copies. folder: a site's private folder, or else the cache.

    A later run with the same name overwrites it.
    """
    return folder / ".near_copies" / f"{run}.csv"
