"""Compares the first sums of a run with those of the other runs, and keeps apart what is new. No I/O."""

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from math import inf

from quorate.orchestrator.privacy.differences import Changed, Difference, Known, changed_site
from quorate.orchestrator.privacy.isolation import Equations, Isolated, Sites, change, first_sums, is_combination, peers
from quorate.orchestrator.privacy.sum_rules import exposure, facts
from quorate.schemas.exposure import FEW, Exposure, Kind
from quorate.schemas.run_sums import RunSums

SINGLING_OUT: tuple[Kind, ...] = ("constants", "first_update", "images")


def comparable(run: RunSums, others: Sequence[RunSums]) -> list[RunSums]:
    """Return the runs that may share an image with this one, directly or through further runs."""
    candidates = [other for other in others if not _share_no_image(run, other)]
    sites = run.sites
    while (reached := sites.union(*(other.sites for other in candidates if other.sites & sites))) != sites:
        sites = reached
    return [other for other in candidates if other.sites & sites]


def _share_no_image(run: RunSums, other: RunSums) -> bool:
    """Whether the runs have sites in common, and each of these says so."""
    stated = [run.changes_since(other, site) for site in run.sites & other.sites]
    return bool(stated) and all(changes and changes.is_disjoint for changes in stated)


@dataclass(frozen=True)
class Comparison:
    """A run beside the `comparable` ones, which are sorted from old to new."""

    run: RunSums
    others: Sequence[RunSums]

    def singled_out(self) -> Iterator[Exposure]:
        """Yield the one or two sites that the run newly leaves alone in a combination of sums."""
        if self.run.is_exact:
            yield from self._isolated([other for other in self.others if other.is_exact], "constants")
        yield from self._isolated(self.others, "first_update")
        yield from (found for found in self._judged if found.kind in SINGLING_OUT)
        yield from self._resplit()
        yield from self._by_owners()

    def other_exposures(self) -> Iterator[Exposure]:
        """Yield how the differences break the other rules for a sum."""
        return (found for found in self._judged if found.kind not in SINGLING_OUT)

    def earlier(self) -> Iterator[Exposure]:
        """Yield the sites that the other runs single out among themselves."""
        yield from _among([other for other in self.others if other.is_exact], "constants")
        yield from _among(self.others, "first_update")

    def note(self) -> str:
        """Return what the nearest difference shows even if it meets all rules."""
        return self._nearest.note() if self._nearest and self._has_news else ""

    # --- exact combinations

    def _isolated(self, others: Sequence[RunSums], kind: Kind) -> Iterator[Exposure]:
        for group in Equations([*others, self.run]).newly_isolated():
            if group.whole not in first_sums([self.run]):  # that takes no comparison
                yield from _exposures(group, kind, self._needed_for(group, others))

    def _needed_for(self, group: Isolated, others: Sequence[RunSums]) -> list[RunSums]:
        """The newest run that isolates the group by itself, or else all that have a site of this one."""
        for other in reversed(others):
            if any(found.sites == group.sites for found in Equations([other, self.run]).newly_isolated()):
                return [other]
        return _with_any(others, self.run.sites | group.sites)

    def _resplit(self) -> Iterator[Exposure]:
        """Another split counts only at a few sites. Another seed changes that of all, and so singles none out.

        If two sites have another split, and no site is known to have the same, we take it that all have another.
        """
        found = []
        for other in reversed(self.others) if self.run.is_masked else ():
            changes = {site: change(self.run.at(site), other.at(site)) for site in self.run.sites & other.sites}
            changed = [site for site, kind in changes.items() if kind in ("images", "split")]
            if not changed and other.first_sites == self.run.first_sites:
                return
            is_everywhere = "nothing" not in changes.values() and len(changed) >= min(FEW, len(changes))
            if "split" in changes.values() and len(changed) <= FEW and not is_everywhere:
                found.append(exposure("images", changed, [other]))
        yield from found

    def _by_owners(self) -> Iterator[Exposure]:
        """A site with several owners may lack some of them in only one of two first sums."""
        masked = [other for other in reversed(self.others) if other.is_masked and self.run.is_masked]
        if any(map(self._repeats, masked)):
            return
        for other in masked:
            uneven = self.run.left_out ^ other.left_out
            sites = {(self.run.owners | other.owners)[owner].site for owner in uneven}
            sites &= self.run.first_sites & other.first_sites
            if sites and len(sites | (self.run.first_sites ^ other.first_sites)) <= FEW:
                yield exposure("first_update", sites, [other])

    def _repeats(self, other: RunSums) -> bool:
        """Whether the run's first sums have the same owners and images as the other's, and show no more."""
        is_alike = other.first == self.run.first and other.has_constants >= self.run.has_constants
        return is_alike and not any(changed_site(self.run, other, site) for site in self.run.first_sites)

    # --- differences in which changed images may hide a site

    @cached_property
    def _has_news(self) -> bool:
        """Whether the run's first sums do not follow from the others."""
        return Equations([*self._as_telling, self.run]).has_news()

    @property
    def _as_telling(self) -> list[RunSums]:
        """The runs that show at least as much as this one. Constants say more than other sums."""
        return [other for other in self.others if other.is_exact >= self.run.is_exact]

    @cached_property
    def _judged(self) -> list[Exposure]:
        if not (self.others and self._has_news):
            return []
        few = [one for one in self._pairs if len(one.sites) <= FEW]
        found = [found for one in (*few, *filter(None, [self._nearest])) for found in _exposures_of(one)]
        found += (found for one, kind in self._of_several_runs() for found in one.exposures(kind))
        further = (one for one in self._pairs if len(one.sites) > FEW and one is not self._nearest)
        found += (found for one in further if one.images < inf for found in self._news_in(one))
        return [*found, *self._withdrawals()]

    def _news_in(self, difference: Difference) -> list[Exposure]:
        """A further difference also has what has changed among the earlier runs, and that may have been lopsided.

        It has news of its own if sites have removed images that hid those of another.
        """
        found = [one for one in _exposures_of(difference) if one.is_certain_news]
        if not found:
            return []
        (other,) = difference.runs
        masked = [run for run in self.others if run.is_masked and run is not other]
        differences = (Difference.between(run, other, known) for run in masked for known in ({}, self._known))
        earlier = [one for difference in differences for one in _exposures_of(difference)]
        shown = {fact for one in earlier for fact in facts(one)}
        alone = {site for one in earlier if one.kind in SINGLING_OUT for site in one.sites}
        return [one for one in found if any(fact not in shown and fact[1] not in alone for fact in facts(one))]

    def _withdrawals(self) -> Iterator[Exposure]:
        """Removed images may have hidden others in a combination of three or more runs, which no rule here covers."""
        if len(self._pairs) < 2:
            return
        latest = self._pairs[0]
        if any(one.changes and one.changes.has_shrunk for one in latest.changed):
            yield exposure("unconfirmed_changes", latest.changed_sites, latest.runs)

    @cached_property
    def _known(self) -> Known:
        return Equations(self._as_telling).known_sites()

    @cached_property
    def _pairs(self) -> list[Difference]:
        """The difference to each masked run that has some of its sites, the newest first."""
        masked = [other for other in reversed(self.others) if other.is_masked and self.run.is_masked]
        sharing = [other for other in masked if other.first_sites & self.run.first_sites]
        return [Difference.between(self.run, other, self._known) for other in sharing]

    @cached_property
    def _nearest(self) -> Difference | None:
        """The one with the fewest images."""
        return min((one for one in self._pairs if one.sites), key=lambda one: one.images, default=None)

    def _of_several_runs(self) -> Iterator[tuple[Difference, Kind]]:
        """What no combination can cancel: the sites that the run has parted from their peers, and the least changes."""
        if len(self.others) < 2 and not self._parted:
            return
        runs = _with_any(self.others, self.run.sites)
        least = list(filter(None, map(self._least_change, sorted(self.run.first_sites))))
        exact = first_sums(other for other in (*self.others, self.run) if other.is_exact)
        for group in self._parted or [frozenset()]:
            apart = dict.fromkeys(group, next(run for run in (self.run, *reversed(self.others)) if group <= run.sites))
            changed = [one for one in least if one.site not in group]
            is_exact = self.run.is_exact and is_combination(group, exact)
            yield (
                Difference.of(self.run, runs, apart, changed, self._known),
                "constants" if is_exact else "first_update",
            )

    @cached_property
    def _parted(self) -> list[Sites]:
        """The groups of masked sites that are together in all first sums, if this run has made them such."""
        before = first_sums(other for other in self.others if other.is_masked)
        ours = first_sums([self.run]) if self.run.is_masked else []
        groups = (group for group in peers([*before, *ours]) if group not in {*peers(before), *ours})
        return [group for group in groups if not is_combination(group, before)]

    def _least_change(self, site: str) -> Changed | None:
        """How a site differs from the run in which it was most alike; None if it is new, or was the same."""
        changes = [changed_site(self.run, other, site) for other in reversed(self.others) if site in other.sites]
        if not (changes and all(changes) and self.run.is_masked):
            return None
        return min(filter(None, changes), key=lambda one: one.images)


def _among(runs: Sequence[RunSums], kind: Kind) -> Iterator[Exposure]:
    """What earlier runs have revealed."""
    for group in Equations(runs, new=len(runs)).newly_isolated():
        for found in _exposures(group, kind, list(reversed(runs))):
            yield found.model_copy(update={"is_earlier": True})


def _exposures_of(difference: Difference) -> Iterator[Exposure]:
    """Even without constants, an owner's first updates are alike in two runs."""
    is_exact = all(run.is_exact for run in (difference.run, *difference.runs))
    return difference.exposures("constants" if is_exact else "first_update")


def _with_any(runs: Sequence[RunSums], sites: Sites) -> list[RunSums]:
    """Those that have one of the sites, or all if none has; the newest first."""
    return [run for run in reversed(runs) if run.sites & sites] or list(reversed(runs))


def _exposures(group: Isolated, kind: Kind, runs: Sequence[RunSums]) -> Iterator[Exposure]:
    if group.whole:
        yield exposure(kind, group.whole, runs)
    if group.changed:
        yield exposure("images", group.changed, runs)
