"""Finds the sites that masked sums single out, from the members of the sums alone. No I/O.

A site is protected at most by the sites that were in exactly the same sums (So et al., arXiv 2106.03328). These
functions find only what comparing sums shows, so a site that they do not name may still be exposed in other ways.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import combinations, groupby, product
from operator import itemgetter
from typing import Literal

import numpy as np

from quorate.schemas.exposure import FEW, Exposure, Kind
from quorate.schemas.names import reading
from quorate.schemas.run_sums import Member, RunSums

Sites = frozenset[str]

Row = Mapping[str, float]
"""A sum, as the weight of each site in it."""

NEARLY_ALL = 0.9
"""A site with this share of the squared weights weighs three times as much as the others' root sum of squares."""

ROUNDING = 1e-9


def find(run: RunSums, others: Sequence[RunSums], *, spans_features: bool = False) -> tuple[Exposure, ...]:
    """Return what the sums of a run give away, the gravest first. others: the other runs, oldest first.

    spans_features: a sum without an owner gives that owner's constants away, and not only its updates.
    Private runs show only clipped updates. So what the other runs show comes first, and stands as it would alone.
    """
    without_privacy = [other for other in others if not other.is_private]
    plain = () if run.is_private else _find(run, without_privacy, spans_features=spans_features)
    said = {fact for exposure in plain for fact in _facts(exposure)}
    news = (one for one in _find(run, others, spans_features=spans_features) if not said.issuperset(_facts(one)))
    return (*plain, *(one if one.kind == "unmasked" else _before_noise(one) for one in news))


def _facts(exposure: Exposure) -> set[tuple[Kind, str, tuple[str, ...]]]:
    """What it says of each site. To give constants away is one way of singling a site out."""
    kind: Kind = "first_update" if exposure.kind == "constants" else exposure.kind
    return {(kind, site, exposure.classes) for site in exposure.sites}


def _before_noise(exposure: Exposure) -> Exposure:
    return exposure.model_copy(update={"before_noise": True})


def _find(run: RunSums, others: Sequence[RunSums], *, spans_features: bool) -> tuple[Exposure, ...]:
    if not run.sums:
        return ()
    groups, compared = _separated_groups(run, others), _compared(run, others)
    found = list(_gravest([*_by_one_run(run, others), *_by_several_runs(run, others, groups)]))
    found += _gravest(_by_weighting(run, others))
    if run.is_masked:
        found += _within_run(run, "projection" if spans_features else "missed")
        found += _gravest(_changed_images(run, others))
        found += _gravest(_by_labels(run))
        found += _lopsided([[run.owners[owner] for owner in members] for members in run.sums], ())
    said = {(one.kind, site, one.classes) for one in found for site in one.sites}
    parts = [_latest_members(group, [*others, run]) for group in groups if len(group) > FEW]
    found += (e for e in _lopsided(parts, compared) if any((e.kind, site, e.classes) not in said for site in e.sites))
    return (*found, *_unmasked_before(run, others)) if run.is_masked else tuple(found)


def avoidable(run: RunSums, others: Sequence[RunSums]) -> list[Exposure]:
    """Return the exposures that a site with `policy.same_members` refuses: those that this very run brings about."""
    repeated = [other for other in others if _is_like(run, other) and other.has_constants >= run.has_constants]

    def is_avoidable(found: Exposure) -> bool:
        if found.kind == "images":
            return len(found.sites) <= FEW
        if found.kind == "unconfirmed_classes":  # the run may well be sound, so it only warns
            return False
        if found.kind == "weighting":
            return not any(_weighting(other) == _weighting(run) for other in repeated)
        is_repeat = any(found.before_noise or not other.is_private for other in repeated)
        return found.kind != "unmasked" and not (found.runs and is_repeat)

    return list(filter(is_avoidable, find(run, others)))


def _within_run(run: RunSums, kind: Kind) -> Iterator[Exposure]:
    """The sites that have missed a sum, and the others if they are few."""
    everybody = {owner for members in run.sums for owner in members}
    missing = run.sites_of(everybody - everybody.intersection(*run.sums))
    if missing:
        yield _exposure(kind, missing)
    if 0 < len(steady := run.sites - missing) <= FEW:
        yield _exposure("steady", steady)


def _gravest(found: Iterable[Exposure]) -> Iterator[Exposure]:
    """Leave out each exposure whose sites are all named by exact or smaller ones."""
    named = set[str]()
    for exposure in sorted(found, key=lambda one: (one.kind != "constants", len(one.sites))):
        if not named.issuperset(exposure.sites):
            named.update(exposure.sites)
            yield exposure


def _by_one_run(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    """Newcomers and sites that have left. Even without constants, an owner's first updates are alike in two runs."""
    for other in reversed([other for other in others if other.is_masked and run.is_masked]):
        kind: Kind = "constants" if _is_exact(run) and _is_exact(other) else "first_update"
        for ours, theirs in product(_first_sums([run]), _first_sums([other])):
            if ours & theirs and 0 < len(ours ^ theirs) <= FEW:
                yield _exposure(kind, ours ^ theirs, [other])


def _by_several_runs(run: RunSums, others: Sequence[RunSums], groups: Iterable[Sites]) -> Iterator[Exposure]:
    exact = _first_sums(filter(_is_exact, [*others, run]))
    for group in (group for group in groups if len(group) <= FEW):
        is_exact = _is_exact(run) and _is_combination(group, exact)
        yield _exposure("constants" if is_exact else "first_update", group, _compared(run, others))


def _separated_groups(run: RunSums, others: Sequence[RunSums]) -> list[Sites]:
    """The masked sites that are together in all first sums, if they are a part of this run or it has parted them."""
    if not _compared(run, others):
        return []
    runs, before = [*others, run], _peers(_first_sums(others))
    unmasked = {site for record in runs if not record.is_masked for site in record.sites}
    masked = (group for group in _peers(_first_sums(runs)) if not group & unmasked)
    return [group for group in masked if group & run.sites or group not in before]


def _compared(run: RunSums, others: Sequence[RunSums]) -> list[RunSums]:
    """The runs that have some of its sites, but other first sums; the newest first."""
    return [other for other in reversed(others) if other.sites & run.sites and not _is_like(run, other)]


def _is_exact(run: RunSums) -> bool:
    """Whether the first sums hold the constants of whole sites. If owners take turns, they hold only some."""
    owners = {owner for members in run.first for owner in members}
    return run.has_constants and not run.sites_of(owners) & run.sites_of(run.owners.keys() - owners)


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


def _by_labels(run: RunSums) -> Iterator[Exposure]:
    """Each label has sums of its own, which lack the owners that do not record it."""
    for owners in run.sums:
        members = [run.owners[owner] for owner in owners]
        if labels := tuple(sorted({label for member in members for label in member.unrecorded})):
            total = dict.fromkeys(run.sites_of(owners), 1.0)
            for group in _newly_isolated([total], [_recorders(members, label) for label in labels]):
                yield _exposure("labels", group).model_copy(update={"classes": labels})


def _recorders(members: Sequence[Member], label: str) -> Row:
    """The share of each site's owners that record a label."""
    owners = Counter(member.site for member in members)
    recording = Counter(member.site for member in members if label not in member.unrecorded)
    return {site: recording[site] / count for site, count in owners.items()}


def _by_weighting(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    """Sums of the same constants with other weights are further equations about them."""
    if not (_is_exact(run) and run.is_masked):
        return
    runs = [other for other in others if _is_exact(other) and other.is_masked and _has_weights(other)]
    unlike = [other for other in reversed(runs) if _is_reweighted(run, other)]
    if unlike and _has_weights(run):
        alike = [other for other in runs if other not in unlike]
        images = _training_images([*runs, run])
        for group in _newly_isolated(_rows([*alike, run], images), _rows(unlike, images)):
            if group not in _isolated([dict.fromkeys(sites, 1.0) for sites in _first_sums([*runs, run])]):
                yield _exposure("weighting", group, unlike)


def _has_weights(run: RunSums) -> bool:
    return all(member.weight for member in run.owners.values())


def _weighting(run: RunSums) -> Counter[str] | None:
    """How many owners each site has, if they all count alike; None if they count by their images."""
    return None if run.is_weighted_by_images else Counter(member.site for member in run.owners.values())


def _is_reweighted(run: RunSums, other: RunSums) -> bool:
    ours = _weighting(run)
    theirs = _weighting(other)
    if ours is None or theirs is None:
        return ours != theirs and bool(run.sites & other.sites)
    return any(ours[site] != theirs[site] for site in run.sites & other.sites)


def _training_images(runs: Iterable[RunSums]) -> Row:
    """Of each site, as of its latest run. Two splits are two sets of images, and not two weightings of one."""
    weighted = (run for run in runs if run.is_weighted_by_images)
    return {site: sum(member.weight for member in run.at(site)) for run in weighted for site in run.sites}


def _rows(runs: Iterable[RunSums], images: Row) -> list[Row]:
    return [{site: (_weighting(run) or images)[site] for site in sites} for run in runs for sites in _first_sums([run])]


def _newly_isolated(known: Sequence[Row], further: Sequence[Row]) -> list[Sites]:
    before = _isolated(known)
    return [group for group in _isolated([*known, *further]) if group not in before]


def _isolated(rows: Sequence[Row]) -> list[Sites]:
    """The sites that a linear combination of the sums leaves alone or nearly so, and the pairs that one leaves."""
    sites = sorted(set[str]().union(*rows))
    weights = np.array([[row.get(site, 0) for site in sites] for row in rows], dtype=float)
    hidden = np.eye(len(sites)) - np.linalg.pinv(weights, ROUNDING) @ weights  # projects on what no sum shows
    alone = [i for i in range(len(sites)) if hidden[i, i] <= 1 - NEARLY_ALL]
    pairs = combinations([i for i in range(len(sites)) if i not in alone], 2)
    parallel = [(i, j) for i, j in pairs if hidden[i, i] * hidden[j, j] - hidden[i, j] ** 2 < ROUNDING]
    return [frozenset([sites[i]]) for i in alone] + [frozenset([sites[i], sites[j]]) for i, j in parallel]


def _changed_images(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    """Another split counts only at a few sites. Another seed changes that of all, and so singles none out.

    If two sites have another split, and no site is known to have the same, we take it that all have another.
    """
    for other in reversed(others):
        changes = {site: _change(run.at(site), other.at(site)) for site in run.sites & other.sites}
        changed = [site for site, change in changes.items() if change in ("images", "split")]
        is_everywhere = "nothing" not in changes.values() and len(changed) >= min(FEW, len(changes))
        if is_everywhere or len(changed) > FEW:
            changed = [site for site in changed if changes[site] == "images"]
        yield _exposure("images", changed, [other])


def _change(ours: Sequence[Member], theirs: Sequence[Member]) -> Literal["images", "split", "nothing", "unknown"]:
    """What differs at one site. Without comparable digests, only another number of images shows."""
    now, before = ours[0].digests, theirs[0].digests
    if not (now and before and now.key_id == before.key_id):
        counts = {sum(member.images for member in members) for members in (ours, theirs)}
        return "images" if len(counts - {0}) > 1 else "unknown"
    if now.images != before.images:
        return "images"
    validations = {now.validation, before.validation} - {""}
    return "split" if now.training != before.training or len(validations) > 1 else "nothing"


def _latest_members(group: Sites, runs: Sequence[RunSums]) -> list[Member]:
    """The owners of sites that were always together, as of their latest run."""
    latest = next(run for run in reversed(runs) if group <= run.sites)
    return [member for member in latest.owners.values() if member.site in group]


def _lopsided(sums: Sequence[Sequence[Member]], runs: Sequence[RunSums]) -> Iterator[Exposure]:
    """The sites that have most of the weight in one of these sums, or a class that few of its sites have.

    runs: those that it takes to work the sums out.
    """
    for site in sorted({site for members in sums for site in _heavy_site(members)}):
        yield _exposure("weight", [site], runs)
    rare = {pair for members in sums for pair in _rare_classes(members)}
    yield from _of_classes("classes", rare, runs)
    unconfirmed = {pair for members in sums for pair in _rare_classes(members, counts_silent=False)} - rare
    silent = {member.site for members in sums for member in members if member.may_lack_classes}
    yield from _of_classes("unconfirmed_classes", {pair for pair in unconfirmed if pair[0] not in silent}, runs)
    yield from _of_classes("unconfirmed_classes", {pair for pair in unconfirmed if pair[0] in silent}, runs)


def _of_classes(kind: Kind, pairs: Iterable[tuple[str, str]], runs: Sequence[RunSums]) -> Iterator[Exposure]:
    """One exposure for all sites with the same classes. pairs: of a site and its class."""
    alike = defaultdict[tuple[str, ...], list[str]](list)
    for site, of_site in groupby(sorted(pairs), key=itemgetter(0)):
        alike[tuple(name for _, name in of_site)].append(site)
    for names, sites in alike.items():
        yield _exposure(kind, sites, runs).model_copy(update={"classes": names})


def _heavy_site(members: Iterable[Member]) -> list[str]:
    weights = defaultdict[str, float](float)
    for member in members:
        weights[member.site] += member.weight
    half = sum(weights.values()) / 2
    return [site for site, weight in weights.items() if weight > half]


def _rare_classes(members: Sequence[Member], *, counts_silent: bool = True) -> list[tuple[str, str]]:
    """Pairs of a site and its class. A site whose classes are unknown may have any. Two sites are few anyway.

    counts_silent: a site hides the others' images of a class even if it does not say that it trains on that class.
    """
    silent = {member.site for member in members if member.may_lack_classes and not counts_silent}
    classes = {member.site: member.classes for member in members}
    pairs = [(site, name) for site, names in classes.items() for name in names or ()]
    holders = Counter(reading(name) for site, name in pairs if site not in silent)
    most = FEW - sum(names is None for names in classes.values())
    rare = [(site, name) for site, name in pairs if holders[reading(name)] + (site in silent) <= most]
    return rare if len(classes) > FEW else []


def _unmasked_before(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    remaining = run.sites
    for other in reversed(others):
        if not other.is_masked and (sites := remaining & other.sites):
            remaining -= sites
            exposure = _exposure("unmasked", sites, [other])
            yield _before_noise(exposure) if other.is_private else exposure


def _exposure(kind: Kind, sites: Iterable[str], runs: Iterable[RunSums] = ()) -> Exposure:
    return Exposure.of(kind, tuple(sorted(sites)), tuple(dict.fromkeys(other.run for other in runs)))
