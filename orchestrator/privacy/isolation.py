"""Finds the one or two sites that remain when the first sums of several runs are added and subtracted. No I/O.

Each sum is an equation. Its unknowns are the sites, or more exactly their *versions*: a site with other images is
another unknown.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import combinations
from typing import Literal, NamedTuple

import numpy as np

from quorate.schemas.exposure import FEW
from quorate.schemas.run_sums import Member, RunSums

Sites = frozenset[str]
Change = Literal["images", "split", "nothing", "unknown"]


def change(ours: Sequence[Member], theirs: Sequence[Member]) -> Change:
    """Return what differs at one site in two runs. Without comparable digests, only another number of images shows."""
    now = ours[0].digests
    before = theirs[0].digests
    if not (now and before and now.key_id == before.key_id):
        counts = {sum(member.images for member in members) for members in (ours, theirs)}
        return "images" if len(counts - {0}) > 1 else "unknown"
    validations = {now.validation, before.validation} - {""}
    if now.training == before.training and len(validations) <= 1:
        return "nothing"
    return "images" if now.images != before.images else "split"


def first_sums(runs: Iterable[RunSums]) -> list[Sites]:
    """Return the sites in each of the sums with which these runs began."""
    return list(dict.fromkeys(run.sites_of(members) for run in runs for members in run.first))


def peers(sums: Sequence[Sites]) -> list[Sites]:
    """Return the groups of sites that are in exactly the same sums."""
    groups = defaultdict[tuple[bool, ...], list[str]](list)
    for site in sorted(set[str]().union(*sums)):
        groups[tuple(site in members for members in sums)].append(site)
    return list(map(frozenset, groups.values()))


def is_combination(group: Sites, sums: Sequence[Sites]) -> bool:
    """Whether adding and subtracting the sums can leave just that of the group, if no images have changed."""
    sites = sorted(group.union(*sums))
    rows = [[site in members for site in sites] for members in (*sums, group)]
    return _rank(rows) == _rank(rows[:-1])


class Version(NamedTuple):
    """The images of a site in some runs. Another split of the same images is the same version."""

    site: str
    number: int


@dataclass(frozen=True)
class Isolated:
    """One or two sites that a combination of sums leaves. whole: with all their images. changed: with a difference."""

    whole: Sites
    changed: Sites

    @property
    def sites(self) -> Sites:
        """Both kinds."""
        return self.whole | self.changed


class Equations:
    """The first sums of some runs, oldest first. The methods tell what the last `new` of these runs add."""

    def __init__(self, runs: Sequence[RunSums], *, new: int = 1) -> None:
        sums = list(_sums_of_versions(runs))
        self._runs = list(zip(runs, sums, strict=True))
        self._before = _System(sums[: len(runs) - new])
        self._after = _System(sums)

    def has_news(self) -> bool:
        """Whether the new sums do not follow from the others."""
        return self._after.rank > self._before.rank

    def newly_isolated(self) -> list[Isolated]:
        """Return the single sites, and then the pairs. An update that a site has sent unmasked does not count."""
        candidates = sorted(self._after.sites_with_few_peers())
        alone = [site for site in candidates if self._gain({site}) > 0]
        pairs = combinations([site for site in candidates if site not in alone], FEW)
        groups = [*({site} for site in alone), *(set(pair) for pair in pairs if self._gain(pair) > 0)]
        return [self._isolated(frozenset(group)) for group in groups]

    def known_sites(self) -> dict[str, list[RunSums]]:
        """Return for each site the runs in which its part follows from the sums."""
        known = self._after.known_versions()
        runs = defaultdict[str, list[RunSums]](list)
        for run, sums in self._runs:
            for version in known.intersection(version for one in sums for version in one.versions):
                runs[version.site].append(run)
        return dict(runs)

    def _gain(self, group: Collection[str]) -> int:
        """How many more independent combinations leave only the group."""
        return self._after.freedom(group) - self._before.freedom(group)

    def _isolated(self, group: Sites) -> Isolated:
        whole = {site for site in group if self._after.shows(site, group) and not self._before.shows(site, group)}
        return Isolated(frozenset(whole), group - whole)


class _Sum(NamedTuple):
    versions: frozenset[Version]
    is_masked: bool


class _System:
    """The sums of some runs. Versions that are in exactly the same sums share a column."""

    def __init__(self, runs: Iterable[Iterable[_Sum]]) -> None:
        sums = [one for run in runs for one in run]
        self.sums = list(dict.fromkeys(one.versions for one in sums))
        self.unmasked = {version for one in sums if not one.is_masked for version in one.versions}
        self.columns = defaultdict[tuple[bool, ...], set[Version]](set)
        for version in set[Version]().union(*self.sums):
            self.columns[tuple(version in members for members in self.sums)].add(version)
        self.rank = _rank(list(self.columns))

    def sites_with_few_peers(self) -> set[str]:
        """A combination has all the versions of a column, or none."""
        groups = ({version.site for version in versions - self.unmasked} for versions in self.columns.values())
        return {site for group in groups if len(group) <= FEW for site in group}

    def known_versions(self) -> set[Version]:
        """Those that a combination leaves alone."""
        lone = {column: versions for column, versions in self.columns.items() if len(versions) == 1}
        masked = (column for column, versions in lone.items() if not versions <= self.unmasked)
        needed = (
            column for column in masked if _rank([other for other in self.columns if other != column]) < self.rank
        )
        return self.unmasked.union(*(lone[column] for column in needed))

    def freedom(self, group: Collection[str]) -> int:
        """How many independent combinations leave only the group, beside its unmasked updates."""
        return self.rank - _rank(self._outside(group)) - sum(version.site in group for version in self.unmasked)

    def shows(self, site: str, group: Collection[str]) -> bool:
        """Whether such a combination has the site itself, and not only the difference of two of its versions."""
        outside = self._outside(group)
        has_site = tuple(any(version.site == site for version in members) for members in self.sums)
        return _rank([*outside, has_site]) > _rank(outside)

    def _outside(self, group: Collection[str]) -> list[tuple[bool, ...]]:
        return [column for column, versions in self.columns.items() if any(v.site not in group for v in versions)]


def _sums_of_versions(runs: Iterable[RunSums]) -> Iterator[list[_Sum]]:
    """The first sums of each run. If nothing shows that a site has changed, it has the latest version that fits."""
    seen = defaultdict[str, list[tuple[list[Member], Version]]](list)
    for run in runs:
        versions = {}
        for site, members in run.by_site.items():
            fitting = (version for earlier, version in reversed(seen[site]) if change(members, earlier) != "images")
            versions[site] = next(fitting, Version(site, len(seen[site])))
            seen[site].append((members, versions[site]))
        yield [_Sum(frozenset(versions[site] for site in sites), run.is_masked) for sites in first_sums([run])]


def _rank(rows: Sequence[Sequence[bool]]) -> int:
    matrix = np.array(rows, dtype=float)
    return int(np.linalg.matrix_rank(matrix)) if matrix.size else 0
