"""The rules for weight and rare classes, which hold for any masked sum and for the difference of two. No I/O."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from operator import itemgetter

from quorate.schemas.exposure import FEW, Exposure, Kind
from quorate.schemas.names import reading
from quorate.schemas.run_sums import Member, RunSums

SiteClass = tuple[str, str]
"""A site, and one of its classes."""

Fact = tuple[Kind, str, str]
"""A kind of exposure, a site, and one of the classes that it is about."""


def exposure(kind: Kind, sites: Iterable[str], runs: Iterable[RunSums] = ()) -> Exposure:
    """Return an exposure of these sites. runs: the other runs that it takes."""
    return Exposure.of(kind, tuple(sorted(sites)), tuple(dict.fromkeys(other.run for other in runs)))


def facts(found: Exposure) -> set[Fact]:
    """Return what an exposure says of each site. To give constants away is one way of singling a site out."""
    kind: Kind = "first_update" if found.kind == "constants" else found.kind
    return {(kind, site, name) for site in found.sites for name in found.classes or ("",)}


def of_classes(kind: Kind, pairs: Iterable[SiteClass], runs: Sequence[RunSums] = ()) -> Iterator[Exposure]:
    """Yield one exposure for all sites with the same classes."""
    alike = defaultdict[tuple[str, ...], list[str]](list)
    for site, of_site in groupby(sorted(pairs), key=itemgetter(0)):
        alike[tuple(name for _, name in of_site)].append(site)
    for names, sites in alike.items():
        yield exposure(kind, sites, runs).model_copy(update={"classes": names})


def heavy_sites(members: Iterable[Member], beside: float = 0.0) -> set[str]:
    """Return the site that has most of the weight, if there is one. beside: further weight in the sum."""
    weights = defaultdict[str, float](float)
    for member in members:
        weights[member.site] += member.weight
    half = (sum(weights.values()) + beside) / 2
    return {site for site, weight in weights.items() if weight > half}


def rare_classes(members: Sequence[Member], *, counts_silent: bool = True) -> set[SiteClass]:
    """Return the classes that few of the sites have. A site whose classes are unknown may have any.

    Two sites are few anyway, so they have no rare classes.
    counts_silent: a site hides the others' images of a class even if it does not say that it trains on that class.
    """
    silent = {member.site for member in members if member.may_lack_classes and not counts_silent}
    classes = {member.site: member.classes for member in members}
    pairs = [(site, name) for site, names in classes.items() for name in names or ()]
    holders = Counter(reading(name) for site, name in pairs if site not in silent)
    most = FEW - sum(names is None for names in classes.values())
    rare = {(site, name) for site, name in pairs if holders[reading(name)] + (site in silent) <= most}
    return rare if len(classes) > FEW else set()


def unconfirmed_classes(members: Sequence[Member]) -> set[SiteClass]:
    """Return the classes that may be rare, because some sites do not say which classes they train on."""
    return rare_classes(members, counts_silent=False) - rare_classes(members)


def unfilled_classes(members: Sequence[Member]) -> set[SiteClass]:
    """Return the classes that few of the sites have in every fold (`experiment.masked_folds`)."""
    filled = {(member.site, reading(name)) for member in members for name in member.filled_folds or ()}
    fillers = Counter(name for _, name in filled)
    pairs = {(member.site, name) for member in members for name in member.classes or ()}
    return {(site, name) for site, name in pairs if fillers[reading(name)] <= FEW}
