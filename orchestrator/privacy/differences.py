"""Judges the difference between the first sums of two runs as a sum of its own (docs/grow.md). No I/O.

Its members are the sites that have joined or left, with all their images, and the others with their changed images. It
must meet the rules of any sum: three sites, none with most of the weight, and three for each class and fold.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from math import inf

from quorate.orchestrator.privacy import sum_rules
from quorate.orchestrator.privacy.isolation import Sites, change
from quorate.orchestrator.privacy.sum_rules import exposure, of_classes
from quorate.schemas.exposure import FEW, Exposure, Kind
from quorate.schemas.image_changes import ImageChanges
from quorate.schemas.names import joined
from quorate.schemas.run_sums import Member, RunSums

MANY = 50
MANY_PER_CLASS = 10
"""A difference has many images from so many on, if its classes also have so many on average. Both are conventions."""

Known = Mapping[str, Sequence[RunSums]]
"""For some sites, the runs in which the coordinator knows their parts already."""


@dataclass(frozen=True)
class Changed:
    """A site that is in both runs, but with other training images. changes: None if it has not said which.

    per_image: how much one image weighs in a sum. is_resplit: only its split differs.
    """

    site: str
    changes: ImageChanges | None
    per_image: float = 1.0
    is_resplit: bool = False

    @property
    def images(self) -> float:
        """How many images have changed; infinity if that is unknown."""
        return 0 if self.is_resplit else self.changes.images if self.changes else inf

    def as_member(self, *, with_altered: bool = False) -> Member:
        """Return its part of the difference. An altered image may change a sum very little, so it hides no other."""
        changes = self.changes or ImageChanges()
        classes = changes.classes
        if with_altered and classes is not None:
            classes = tuple({*classes, *changes.altered_classes})
        weight = changes.images * self.per_image
        return Member(site=self.site, weight=weight, classes=classes, filled_folds=changes.filled_folds or ())


def changed_site(run: RunSums, other: RunSums, site: str) -> Changed | None:
    """Return how a site differs in two runs; None if it does not, as far as they show."""
    members = run.at(site)
    found = change(members, other.at(site))
    if found in ("nothing", "unknown"):
        return None
    per_image = 1.0 if run.is_weighted_by_images else len(members) / max(1, sum(member.images for member in members))
    return Changed(site, run.changes_since(other, site), per_image, is_resplit=found == "split")


@dataclass(frozen=True)
class Difference:
    """What remains of a run's first sum when other sums are subtracted.

    runs: those of the other sums. whole: the owners of the sites that remain with all their images.
    changed: the other sites whose images do not cancel. apart: those of all these that only some of the runs have.
    """

    run: RunSums
    runs: Sequence[RunSums]
    whole: Sequence[Member]
    changed: Sequence[Changed]
    apart: Sites

    @classmethod
    def between(cls, run: RunSums, other: RunSums, known: Known) -> "Difference":
        """Return that of two runs."""
        ours = run.first_sites
        theirs = other.first_sites
        apart = dict.fromkeys(ours - theirs, run) | dict.fromkeys(theirs - ours, other)
        changed = (changed_site(run, other, site) for site in sorted(ours & theirs))
        return cls.of(run, [other], apart, filter(None, changed), known)

    @classmethod
    def of(
        cls,
        run: RunSums,
        runs: Sequence[RunSums],
        apart: Mapping[str, RunSums],
        changed: Iterable[Changed],
        known: Known,
    ) -> "Difference":
        """apart: the sites that do not cancel, each with the run whose images it has.

        The coordinator can subtract a part that it knows. Then only what has changed since remains of that site.
        """
        whole: list[Member] = []
        parts = list(changed)
        for site, its_run in sorted(apart.items()):
            since_known = [changed_site(its_run, exposing, site) for exposing in known.get(site, ())]
            if not all(since_known):
                continue
            if stated := [one for one in since_known if one and one.changes]:
                parts.append(min(stated, key=lambda one: one.images))
            else:
                whole += its_run.at(site)
        remaining = {member.site for member in whole} | {one.site for one in parts if one.images}
        return cls(run, runs, whole, parts, frozenset(remaining.intersection(apart)))

    @property
    def whole_sites(self) -> Sites:
        """The sites that remain with all their images."""
        return frozenset(member.site for member in self.whole)

    @property
    def changed_sites(self) -> Sites:
        """The sites whose images have changed. Another split of the same images hides nobody."""
        return frozenset(one.site for one in self.changed if one.images)

    @property
    def sites(self) -> Sites:
        """Its members."""
        return self.whole_sites | self.changed_sites

    @property
    def images(self) -> float:
        """About how many images it has; infinity if that is unknown."""
        whole = (member.weight if member.weight > 1 else member.images or inf for member in self.whole)
        return sum(whole) + sum(one.images for one in self.changed)

    def exposures(self, of_whole: Kind) -> Iterator[Exposure]:
        """Yield how it breaks the rules. of_whole: the kind for a site that it leaves with all its images."""
        is_few = len(self.sites) <= FEW
        is_bare = is_few or (len(self.whole_sites) <= FEW and not self._growth)
        if self.whole and is_bare:
            yield exposure(of_whole, self.whole_sites, self.runs)
        if not is_few:
            yield from () if self.whole and is_bare else (*self._absent(), *self._lopsided())
            yield from self._doubts()
        elif self.changed_sites:
            yield exposure("images", self.changed_sites, self.runs)
        yield from self._of_validation()

    def note(self) -> str:
        """Return what a difference with changed images still shows if it meets all rules; else nothing."""
        if not self.changed_sites:
            return ""
        since = f"since run {self.runs[0].run}"
        said = (
            f"{self.images:,.0f} training images at {len(self.sites)} sites have changed {since}. The difference of "
            "the sums meets the rules for any sum, but the coordinator can test whether an image is among them"
        )
        if 0 < len(self.apart) <= FEW:
            said += f", and the coordinator can estimate the mean feature of {joined(sorted(self.apart))}"
        return said

    @property
    def _stated(self) -> list[ImageChanges]:
        return [one.changes for one in self.changed if one.changes]

    @property
    def _growth(self) -> float:
        """The weight that hides whole sites. Replaced images nearly cancel, and so do two means of the same site."""
        if not all(run.is_weighted_by_images for run in (self.run, *self.runs)):
            return 0
        return sum(abs(changes.added - changes.removed) for changes in self._stated)

    def _absent(self) -> Iterator[Exposure]:
        """New images hide a site only roughly. So they may hide one that has left, but none that is merely absent."""
        absent = self.apart.intersection(self.run.listed) - self.run.sites
        if absent and len(self.apart) <= FEW:
            yield exposure("first_update", absent, self.runs)

    def _lopsided(self) -> Iterator[Exposure]:
        members = [*self.whole, *(one.as_member() for one in self.changed)]
        heavy = sum_rules.heavy_sites(self.whole, beside=self._growth)
        if self.images < inf:
            heavy |= sum_rules.heavy_sites(members)
        yield from (exposure("weight", [site], self.runs) for site in sorted(heavy))
        with_altered = [*self.whole, *(one.as_member(with_altered=True) for one in self.changed)]
        rare = sum_rules.rare_classes(members) | sum_rules.rare_classes(with_altered)
        yield from of_classes("classes", rare, self.runs)
        yield from of_classes("unconfirmed_classes", sum_rules.unconfirmed_classes(members), self.runs)
        if self._has_folds:
            yield from of_classes("folds", sum_rules.unfilled_classes(members) - rare, self.runs)

    @property
    def _has_folds(self) -> bool:
        """Whether it can be taken apart by fold, and all changed sites have said what that shows."""
        stated = [one.changes and one.changes.filled_folds is not None for one in self.changed]
        return all(stated) if stated else all(run.has_folds for run in (self.run, *self.runs))

    def _doubts(self) -> Iterator[Exposure]:
        """Changes that are unknown, or too few."""
        if not self.changed_sites:
            return
        has_classes = any(member.classes for member in self.run.owners.values())
        is_unstated = self.images == inf or (has_classes and any(one.classes is None for one in self._stated))
        is_mostly_altered = 2 * sum(one.altered for one in self._stated) > max(self.images, 2 * MANY)
        classes = {name for one in self._stated for name in (*(one.classes or ()), *one.altered_classes)}
        if is_unstated or is_mostly_altered or self._may_be_a_move:
            yield exposure("unconfirmed_changes", self.changed_sites, self.runs)
        elif self.images < max(MANY, MANY_PER_CLASS * len(classes)):
            yield exposure("few_images", self.sites, self.runs)

    @property
    def _may_be_a_move(self) -> bool:
        """Whether most of it would cancel if some sites had gained the very images that others have lost."""
        growth = [changes.added - changes.removed for changes in self._stated]
        moved = min(sum(count for count in growth if count > 0), -sum(count for count in growth if count < 0))
        return 2 * moved > self.images / 2

    def _of_validation(self) -> Iterator[Exposure]:
        """With captions, the validation images have a sum of their own."""
        counts = {one.site: one.changes.validation for one in self.changed if one.changes and one.changes.validation}
        if not (counts and self.changed_sites and all(run.sums_validation for run in (self.run, *self.runs))):
            return
        if len(self.whole_sites.union(counts)) <= FEW:
            yield exposure("images", counts, self.runs)
        elif not self.whole and sum(counts.values()) < MANY:
            yield exposure("few_images", counts, self.runs)
