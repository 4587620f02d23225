"""Finds the sites that sums of the same members single out, because these count with other weights. No I/O."""

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import combinations

import numpy as np

from quorate.orchestrator.privacy.isolation import Sites, first_sums
from quorate.orchestrator.privacy.sum_rules import exposure
from quorate.schemas.exposure import Exposure
from quorate.schemas.run_sums import Member, RunSums

Row = Mapping[str, float]
"""A sum, as the weight of each site in it."""

NEARLY_ALL = 0.9
"""A site with this share of the squared weights weighs three times as much as the others' root sum of squares."""

ROUNDING = 1e-9


def by_labels(run: RunSums) -> Iterator[Exposure]:
    """Each label has sums of its own, which lack the owners that do not record it."""
    for owners in run.sums:
        members = [run.owners[owner] for owner in owners]
        if labels := tuple(sorted({label for member in members for label in member.unrecorded})):
            total = dict.fromkeys(run.sites_of(owners), 1.0)
            for group in _newly_isolated([total], [_recorders(members, label) for label in labels]):
                yield exposure("labels", group).model_copy(update={"classes": labels})


def _recorders(members: Sequence[Member], label: str) -> Row:
    """The share of each site's owners that record a label."""
    owners = Counter(member.site for member in members)
    recording = Counter(member.site for member in members if label not in member.unrecorded)
    return {site: recording[site] / count for site, count in owners.items()}


def by_weighting(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    """Sums of the same constants with other weights are further equations about them."""
    if not (run.is_exact and run.is_masked):
        return
    runs = [other for other in others if other.is_exact and other.is_masked and _has_weights(other)]
    unlike = [other for other in reversed(runs) if _is_reweighted(run, other)]
    if unlike and _has_weights(run):
        alike = [other for other in runs if other not in unlike]
        is_repeat = any(first_sums([other]) == first_sums([run]) for other in alike)
        images = _training_images([*runs, run])
        for group in _newly_isolated(_rows([*alike, run], images), _rows(unlike, images)):
            if group not in _isolated([dict.fromkeys(sites, 1.0) for sites in first_sums([*runs, run])]):
                yield exposure("weighting", group, unlike).model_copy(update={"is_earlier": is_repeat})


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
    return [{site: (_weighting(run) or images)[site] for site in sites} for run in runs for sites in first_sums([run])]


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
