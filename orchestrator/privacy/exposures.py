"""Finds the sites that masked sums single out, from the members of the sums alone. No I/O.

A site is protected at most by the sites that were in exactly the same sums (So et al., arXiv 2106.03328). These
functions find only what comparing sums shows, so a site that they do not name may still be exposed in other ways.
"""

from collections import Counter, defaultdict
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from itertools import product

import numpy as np

from quorate.schemas.exposure import FEW, Case, Exposure
from quorate.schemas.names import reading
from quorate.schemas.run_sums import RunSums

Sites = frozenset[str]


def find(
    run: RunSums,
    others: Sequence[RunSums],
    classes: Mapping[str, Collection[str]],
    weights: Mapping[str, float],
    *,
    spans_features: bool = False,
) -> tuple[Exposure, ...]:
    """Return what the sums of a run give away, the gravest first.

    others: the other runs, oldest first. classes: by site. weights: by owner. Both may be empty if they are unknown.
    spans_features: a sum without an owner gives that owner's constants away, and not only its updates.
    """
    if not run.sums:
        return ()
    found = list(_gravest([*_by_one_run(run, others), *_by_several_runs(run, others)]))
    if run.is_masked:
        found += _within_run(run, "projection" if spans_features else "missed")
        found += _gravest(_changed_images(run, others))
        found += _heavy_sites(run, weights)
        found += _rare_classes(run, classes)
        found += _unmasked_before(run, others)
    return tuple(found)


def _within_run(run: RunSums, case: Case) -> Iterator[Exposure]:
    """The sites that have missed a sum, and the others if they are few."""
    everybody = {owner for members in run.sums for owner in members}
    missing = run.sites_of(everybody - everybody.intersection(*run.sums))
    if missing:
        yield _exposure(case, missing)
    if 0 < len(steady := run.sites - missing) <= FEW:
        yield _exposure("steady", steady)


def _gravest(found: Iterable[Exposure]) -> Iterator[Exposure]:
    """Leave out each exposure whose sites are all named by exact or smaller ones."""
    named = set[str]()
    for exposure in sorted(found, key=lambda one: (one.case != "constants", len(one.sites))):
        if not named.issuperset(exposure.sites):
            named.update(exposure.sites)
            yield exposure


def _by_one_run(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    """Newcomers and sites that have left. Even without constants, an owner's first updates are alike in two runs."""
    for other in reversed([other for other in others if other.is_masked and run.is_masked]):
        case: Case = "constants" if run.has_constants and other.has_constants else "first_update"
        for ours, theirs in product(_first_sums([run]), _first_sums([other])):
            if ours & theirs and 0 < len(ours ^ theirs) <= FEW:
                yield _exposure(case, ours ^ theirs, [other])


def _by_several_runs(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    """The few sites that no other site accompanies in all first sums, if they are in this run or it has parted them."""
    runs = [*others, run]
    unmasked = {site for record in runs if not record.is_masked for site in record.sites}
    before, exact = _peers(_first_sums(others)), _first_sums(record for record in runs if record.has_constants)
    compared = [other for other in reversed(others) if other.sites & run.sites and not _is_like(run, other)]
    for group in _peers(_first_sums(runs)) if compared else ():
        if len(group) <= FEW and not group & unmasked and (group & run.sites or group not in before):
            is_exact = run.has_constants and _is_combination(group, exact)
            yield _exposure("constants" if is_exact else "first_update", group, compared)


def _is_like(run: RunSums, other: RunSums) -> bool:
    return set(_first_sums([run])) == set(_first_sums([other]))


def _first_sums(runs: Iterable[RunSums]) -> list[Sites]:
    return list(dict.fromkeys(run.sites_of(members) for run in runs for members in run.first))


def _peers(sums: Sequence[Sites]) -> list[Sites]:
    """The groups of sites that are in exactly the same sums."""
    groups = defaultdict[tuple[bool, ...], list[str]](list)
    for site in sorted(set[str]().union(*sums)):
        groups[tuple(site in members for members in sums)].append(site)
    return list(map(frozenset, groups.values()))


def _is_combination(group: Sites, sums: Sequence[Sites]) -> bool:
    """Whether adding and subtracting the sums can leave just that of the group."""
    sites = sorted(group.union(*sums))
    rows = np.array([[site in members for site in sites] for members in (*sums, group)], dtype=float)
    return bool(np.linalg.matrix_rank(rows) == np.linalg.matrix_rank(rows[:-1]))


def _changed_images(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    """Beside a run of nearly the same sites, the images that have changed are nearly all that differs."""
    ours = _images_by_site(run)
    for other in reversed(others):
        theirs = _images_by_site(other)
        apart = ours.keys() ^ theirs.keys() if other.is_masked else ours.keys() - theirs.keys()
        if len(apart) <= FEW:
            changed = [site for site in ours.keys() & theirs.keys() if _differ(ours[site], theirs[site])]
            yield _exposure("images", changed, [other])


def _images_by_site(run: RunSums) -> dict[str, tuple[int, str]]:
    """The number of each site's images in the first sums, and its digest."""
    members = [run.owners[owner] for owner in {owner for members in run.first for owner in members}]
    counts = Counter[str]()
    for member in members:
        counts[member.site] += member.images
    return {member.site: (counts[member.site], member.images_digest) for member in members}


def _differ(ours: tuple[int, str], theirs: tuple[int, str]) -> bool:
    return any(one and other and one != other for one, other in zip(ours, theirs, strict=True))


def _heavy_sites(run: RunSums, weights: Mapping[str, float]) -> Iterator[Exposure]:
    heavy = set[str]()
    for members in run.sums:
        by_site = defaultdict[str, float](float)
        for owner in members:
            by_site[run.owners[owner].site] += weights.get(owner, 0.0)
        half = sum(by_site.values()) / 2
        heavy.update(site for site, weight in by_site.items() if weight > half)
    return (_exposure("weight", [site]) for site in sorted(heavy))


def _rare_classes(run: RunSums, classes: Mapping[str, Collection[str]]) -> Iterator[Exposure]:
    """The classes that too few members of some sum have. A site whose classes are unknown may have any."""
    known = {site: {name: reading(name) for name in names} for site, names in classes.items()}
    rare = defaultdict[str, set[str]](set)
    for sites in {run.sites_of(members) for members in run.sums} if len(run.sites) > FEW else ():
        holders = Counter(key for site in sites & known.keys() for key in known[site].values())
        most = FEW - len(sites - known.keys())
        for site in sites & known.keys():
            rare[site].update(name for name, key in known[site].items() if holders[key] <= most)
    alike = defaultdict[tuple[str, ...], list[str]](list)
    for site in sorted(rare):
        alike[tuple(sorted(rare[site]))].append(site)
    return (Exposure(case="classes", sites=tuple(sites), classes=names) for names, sites in alike.items() if names)


def _unmasked_before(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    remaining = run.sites
    for other in reversed(others):
        if not other.is_masked and (sites := remaining & other.sites):
            remaining -= sites
            yield _exposure("unmasked", sites, [other])


def _exposure(case: Case, sites: Iterable[str], runs: Iterable[RunSums] = ()) -> Exposure:
    return Exposure(case=case, sites=tuple(sorted(sites)), runs=tuple(dict.fromkeys(other.run for other in runs)))
