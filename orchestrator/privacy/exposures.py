"""Finds the sites that masked sums single out, from the members of the sums and what they say of their images. No I/O.

A site is protected at most by the sites that were in exactly the same sums (So et al., arXiv 2106.03328), or by enough
changed images of others. These functions find only what comparing sums shows, so a site that they do not name may still
be exposed in other ways.
"""

from collections.abc import Iterable, Iterator, Sequence

from quorate.orchestrator.privacy import sum_rules, weightings
from quorate.orchestrator.privacy.comparison import Comparison, comparable
from quorate.orchestrator.privacy.sum_rules import Fact, exposure, facts, of_classes
from quorate.schemas.exposure import FEW, OF_CLASSES, UNCERTAIN, Exposure, news
from quorate.schemas.run_sums import RunSums


def find(run: RunSums, others: Sequence[RunSums], *, spans_features: bool = False) -> tuple[Exposure, ...]:
    """Return what the sums of a run give away, the gravest first. others: the other runs, oldest first.

    What the others have revealed already comes last, with `is_earlier`.
    spans_features: a sum without an owner gives that owner's constants away, and not only its updates.
    Private runs show only clipped updates. So what the other runs show comes first, and stands as it would alone.
    """
    others = comparable(run, others)
    without_privacy = [other for other in others if not other.is_private]
    found = [] if run.is_private else _find(run, without_privacy, spans_features=spans_features)
    if run.is_private or len(without_privacy) < len(others):
        found += map(_before_noise, _unsaid(_find(run, others, spans_features=spans_features), found))
    return tuple(sorted(found, key=lambda one: one.is_earlier))


def avoidable(run: RunSums, others: Sequence[RunSums]) -> list[Exposure]:
    """Return the exposures that a site with `policy.same_members` refuses: those that this very run brings about."""
    certain = (found for found in find(run, others) if found.kind not in UNCERTAIN)
    return [found for found in certain if not (found.is_earlier and found.runs)]


def unintended(run: RunSums, others: Sequence[RunSums]) -> list[Exposure]:
    """Return the exposures for which a run pauses before its first sum. A federation's first run has none."""
    if not (run.has_constants and comparable(run, others)):
        return []
    return [found for found in find(run, others) if found.is_certain_news]


def note(run: RunSums, others: Sequence[RunSums]) -> str:
    """Return what a run with changed images shows although its comparison with the others finds nothing."""
    if not (run.sums and run.is_masked) or any(found.runs for found in news(find(run, others))):
        return ""
    return Comparison(run, comparable(run, others)).note()


def _find(run: RunSums, others: Sequence[RunSums], *, spans_features: bool) -> list[Exposure]:
    if not run.sums:
        return []
    comparison = Comparison(run, others)
    own = list(_of_own_sums(run, others, spans_features=spans_features)) if run.is_masked else []
    singled_out = list(_gravest(comparison.singled_out()))
    singled_out += _gravest(weightings.by_weighting(run, others))
    found = [*singled_out, *own]
    named = {site for one in news(singled_out) for site in one.sites}
    further = (one for one in comparison.other_exposures() if not named.issuperset(one.sites))
    found += _unsaid(further, news(found))
    found += _gravest(comparison.earlier())
    return [*found, *_unmasked_before(run, others)] if run.is_masked else found


def _unsaid(candidates: Iterable[Exposure], said: Iterable[Exposure]) -> list[Exposure]:
    """Those that add something. What is new adds to what was earlier."""
    told = {(fact, one.is_earlier) for one in said for fact in facts(one)}
    unsaid = []
    for candidate in candidates:
        own = facts(candidate)
        if any(told.isdisjoint([(fact, False), (fact, candidate.is_earlier)]) for fact in own):
            told.update((fact, candidate.is_earlier) for fact in own)
            unsaid.append(candidate)
    return unsaid


def _before_noise(found: Exposure) -> Exposure:
    return found if found.kind == "unmasked" else found.model_copy(update={"before_noise": True})


def _gravest(found: Iterable[Exposure]) -> Iterator[Exposure]:
    """Leave out each exposure whose sites are all named by exact or smaller ones."""
    named = set[str]()
    for one in sorted(found, key=lambda one: (one.kind != "constants", one.kind == "images", len(one.sites))):
        if not named.issuperset(one.sites):
            named.update(one.sites)
            yield one


# --- what the sums of one run show


def _of_own_sums(run: RunSums, others: Sequence[RunSums], *, spans_features: bool) -> Iterator[Exposure]:
    """A site that misses a sum is always news. The rest is not, if the sums of an earlier run had the same flaw."""
    everybody = {owner for members in run.sums for owner in members}
    missing = run.sites_of(everybody - everybody.intersection(*run.sums))
    if missing:
        yield exposure("projection" if spans_features else "missed", missing)
        if 0 < len(steady := run.sites - missing) <= FEW:
            yield exposure("steady", steady)
    known = {fact for other in others if other.is_masked for flaw in _flaws(other) for fact in facts(flaw)}
    for flaw in _flaws(run):
        if flaw.kind != "steady" or not missing:
            yield from _by_age(flaw, known)


def _flaws(run: RunSums) -> Iterator[Exposure]:
    """Too few sites, labels that some do not record, most of the weight, and rare classes."""
    sums = [[run.owners[owner] for owner in members] for members in run.sums]
    if 0 < len(run.sites) <= FEW:
        yield exposure("steady", run.sites)
    yield from _gravest(weightings.by_labels(run))
    yield from (exposure("weight", [site]) for site in sorted(set[str]().union(*map(sum_rules.heavy_sites, sums))))
    rare = set[sum_rules.SiteClass]().union(*map(sum_rules.rare_classes, sums))
    unconfirmed = set[sum_rules.SiteClass]().union(*map(sum_rules.unconfirmed_classes, sums))
    yield from of_classes("classes", rare)
    yield from of_classes("unconfirmed_classes", unconfirmed - rare)


def _by_age(flaw: Exposure, known: set[Fact]) -> Iterator[Exposure]:
    """The part of a flaw that is new, or all of it as earlier."""
    new = facts(flaw) - known
    if not new:
        yield flaw.model_copy(update={"is_earlier": True})
    elif flaw.kind in OF_CLASSES:
        yield from of_classes(flaw.kind, {(site, name) for _, site, name in new})
    else:
        yield flaw


def _unmasked_before(run: RunSums, others: Sequence[RunSums]) -> Iterator[Exposure]:
    remaining = run.sites
    for other in reversed(others):
        if not other.is_masked and (sites := remaining & other.sites):
            remaining -= sites
            changes = {"is_earlier": True, "before_noise": other.is_private}
            yield exposure("unmasked", sites, [other]).model_copy(update=changes)
