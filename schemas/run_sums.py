"""The record of who was in the sums of a run. `orchestrator.storage.sum_members` keeps it."""

import operator
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Self

from pydantic import Field

from quorate.schemas.base import Frozen, Name
from quorate.schemas.exposure import Digests
from quorate.schemas.image_changes import ChangesByVersion, ImageChanges


class Member(Frozen):
    """An owner that trains. images: all that it has. weight: in a sum. Both are 0 if they are unknown.

    unrecorded: the labels that the run learns, but whose sums lack this owner, because it does not record them.
    The rest is of its whole site. classes: those with training images; None if they are unknown.
    may_lack_classes: the site has not said which of `classes` it has only outside its training images.
    filled_folds: the classes that one of its owners has in all folds.
    same_members: as in its policy; None if only a journal tells of the run.
    """

    site: Name
    images: int = 0
    weight: float = 0.0
    classes: tuple[str, ...] | None = None
    may_lack_classes: bool = Field(default=False, exclude_if=operator.not_)
    unrecorded: tuple[str, ...] = Field(default=(), exclude_if=operator.not_)
    filled_folds: tuple[str, ...] = Field(default=(), exclude_if=operator.not_)
    digests: Digests | None = None
    same_members: bool | None = Field(default=None, exclude_if=lambda demands: demands is None)


class RunSums(Frozen):
    """The sums of one run, each as its sorted owners. Equal ones stand once, and an unmasked update is a sum of one.

    began: Unix seconds. first: the sums with which a training began. has_constants: these hold the owners' constants.
    is_private: the sums hold clipped updates, and the coordinator has added noise to them afterwards.
    listed: the sites of the experiment.
    changes: by site, what it has said about the images that differ from those of earlier runs.
    """

    run: Name
    began: float = 0.0
    is_masked: bool = True
    has_constants: bool = True
    is_private: bool = Field(default=False, exclude_if=operator.not_)
    owners: dict[Name, Member] = {}
    sums: tuple[tuple[Name, ...], ...] = ()
    first: tuple[tuple[Name, ...], ...] = ()
    listed: tuple[Name, ...] = Field(default=(), exclude_if=operator.not_)
    changes: dict[Name, ChangesByVersion] = Field(default={}, exclude_if=operator.not_)

    @classmethod
    def before_sums(cls, run: str, experiment: Mapping[str, Any], *, has_constants: bool, began: float = 0.0) -> Self:
        """Return the empty record of an experiment, as a journal has it. With privacy, no constants leave a site."""
        is_private = bool(experiment.get("privacy"))
        return cls(
            run=run,
            began=began,
            is_masked=bool(experiment.get("secure_aggregation")),
            has_constants=has_constants and not is_private,
            is_private=is_private,
            listed=tuple(experiment.get("sites") or ()),
        )

    def with_sum(self, owners: Collection[str], *, is_first: bool = False) -> Self:
        """Return the record after the coordinator has seen updates of these owners."""
        new = [tuple(sorted(owners))] if self.is_masked and owners else [(owner,) for owner in sorted(owners)]
        opening = new if is_first or not (self.is_masked and self.first) else []
        sums, firsts = (tuple(dict.fromkeys(found)) for found in ((*self.sums, *new), (*self.first, *opening)))
        return self.model_copy(update={"sums": sums, "first": firsts})

    def sites_of(self, owners: Iterable[str]) -> frozenset[str]:
        """Return the sites of some owners."""
        return frozenset(self.owners[owner].site for owner in owners)

    @property
    def sites(self) -> frozenset[str]:
        """The sites that were in any sum."""
        return self.sites_of(owner for members in self.sums for owner in members)

    @property
    def first_sites(self) -> frozenset[str]:
        """The sites that were in a sum with which a training began."""
        return self.sites_of(owner for members in self.first for owner in members)

    @property
    def has_folds(self) -> bool:
        """Whether its sums can be taken apart by fold, as far as the sites have said."""
        return any(member.filled_folds for member in self.owners.values())

    @property
    def sums_validation(self) -> bool:
        """Whether the validation images have sums of their own."""
        return any(member.digests and member.digests.validation for member in self.owners.values())

    @property
    def is_weighted_by_images(self) -> bool:
        """Whether the owners count by their training images, and not all alike."""
        return any(member.weight > 1 for member in self.owners.values())

    @property
    def is_exact(self) -> bool:
        """Whether the first sums hold the constants of whole sites. If owners take turns, they hold only some."""
        return self.has_constants and not self.left_out

    @property
    def left_out(self) -> frozenset[str]:
        """The owners that the first sums lack, although they have other owners of the same site."""
        owners = {owner for members in self.first for owner in members}
        sites = self.sites_of(owners)
        return frozenset(owner for owner, member in self.owners.items() if member.site in sites and owner not in owners)

    def at(self, site: str) -> list[Member]:
        """Return the owners of a site."""
        return [member for member in self.owners.values() if member.site == site]

    @property
    def by_site(self) -> dict[str, list[Member]]:
        """The owners of each site that was in any sum."""
        members: dict[str, list[Member]] = {site: [] for site in sorted(self.sites)}
        for member in self.owners.values():
            members.get(member.site, []).append(member)
        return members

    def changes_since(self, other: "RunSums", site: str) -> ImageChanges | None:
        """Return how a site's images differ from those in another run; None if it has not said so in either."""
        ours = self._version(site)
        theirs = other._version(site)
        if stated := self.changes.get(site, {}).get(theirs):
            return stated
        later = other.changes.get(site, {}).get(ours)  # runs that overlap may begin in one order, and sum in the other
        return later.reversed() if later else None

    def _version(self, site: str) -> str:
        return next((member.digests.version for member in self.at(site) if member.digests), "")
