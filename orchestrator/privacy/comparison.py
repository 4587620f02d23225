"""Compares the first sums of a run with those of the other runs, and keeps apart what is new. No I/O."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property

from quorate.orchestrator.privacy.differences import Changed, Difference, changed_site
from quorate.orchestrator.privacy.isolation import Equations, Isolated, Sites, change, first_sums, is_combination, peers
from quorate.orchestrator.privacy.sum_rules import exposure
from quorate.schemas.exposure import FEW, Exposure, Kind
from quorate.schemas.run_sums import Member, RunSums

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
        differences = [*few, *filter(None, [self._nearest])]
        found = [found for one in differences for found in one.exposures(_kind_of_whole([self.run, *one.runs]))]
        return found + [found for one, kind in self._of_several_runs() for found in one.exposures(kind)]

    @cached_property
    def _known(self) -> Sites:
        """The sites whose parts the coordinator has without this run."""
        alike = self._as_telling
        isolated = Equations(alike, new=len(alike)).newly_isolated()
        alone = {site for group in isolated if len(group.sites) == 1 for site in group.whole}
        return frozenset(alone).union(*(other.sites for other in alike if not other.is_masked))

    @cached_property
    def _pairs(self) -> list[Difference]:
        """The difference to each masked run that has some of its sites, the newest first."""
        masked = [other for other in reversed(self.others) if other.is_masked and self.run.is_masked]
        sharing = [other for other in masked if other.first_sites & self.run.first_sites]
        return [Difference.between(self.run, other, self._known) for other in sharing]

    @cached_property
    def _nearest(self) -> Difference | None:
        """Any other difference also has what has changed among the earlier runs, which is no news."""
        return min((one for one in self._pairs if one.sites), key=lambda one: one.images, default=None)

    def _of_several_runs(self) -> Iterator[tuple[Difference, Kind]]:
        """What no combination can cancel: the sites that the run has parted from their peers, and the least changes."""
        if len(self.others) < 2 and not self._parted:
            return
        runs = _with_any(self.others, self.run.sites)
        least = list(filter(None, map(self._least_change, sorted(self.run.first_sites))))
        exact = first_sums(other for other in (*self.others, self.run) if other.is_exact)
        for group in self._parted or [frozenset()]:
            whole = self._latest_members(group)
            changed = [one for one in least if one.site not in group]
            is_exact = self.run.is_exact and is_combination(group, exact)
            yield Difference(self.run, runs, whole, changed), "constants" if is_exact else "first_update"

    @cached_property
    def _parted(self) -> list[Sites]:
        """The groups of masked sites that are together in all first sums, if this run has made them such."""
        runs = [*self.others, self.run]
        before = first_sums(self.others)
        unmasked = {site for run in runs if not run.is_masked for site in run.sites}
        old = {*peers(before), *first_sums([self.run])}
        groups = (group for group in peers(first_sums(runs)) if group not in old and not group & unmasked)
        return [group for group in groups if not is_combination(group, before)]

    def _least_change(self, site: str) -> Changed | None:
        """How a site differs from the run in which it was most alike; None if it is new, or was the same."""
        changes = [changed_site(self.run, other, site) for other in reversed(self.others) if site in other.sites]
        if not (changes and all(changes) and self.run.is_masked):
            return None
        return min(filter(None, changes), key=lambda one: one.images)

    def _latest_members(self, group: Sites) -> list[Member]:
        """The owners of sites that were always together, as of their latest run."""
        latest = next(run for run in (self.run, *reversed(self.others)) if group <= run.sites)
        return [member for member in latest.owners.values() if member.site in group]


def _among(runs: Sequence[RunSums], kind: Kind) -> Iterator[Exposure]:
    """What earlier runs have revealed."""
    for group in Equations(runs, new=len(runs)).newly_isolated():
        for found in _exposures(group, kind, list(reversed(runs))):
            yield found.model_copy(update={"is_earlier": True})


def _kind_of_whole(runs: Iterable[RunSums]) -> Kind:
    """Even without constants, an owner's first updates are alike in two runs."""
    return "constants" if all(run.is_exact for run in runs) else "first_update"


def _with_any(runs: Sequence[RunSums], sites: Sites) -> list[RunSums]:
    """Those that have one of the sites, or all if none has; the newest first."""
    return [run for run in reversed(runs) if run.sites & sites] or list(reversed(runs))


def _exposures(group: Isolated, kind: Kind, runs: Sequence[RunSums]) -> Iterator[Exposure]:
    if group.whole:
        yield exposure(kind, group.whole, runs)
    if group.changed:
        yield exposure("images", group.changed, runs)
