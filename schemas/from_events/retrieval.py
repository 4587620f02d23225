"""The recalls of a version, with intervals that count images or their groups, and never captions."""

from collections.abc import Sequence
from statistics import fmean

from quorate.schemas.from_events._questions import Answers
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.scores.intervals import Estimate, effective_size, share_of
from quorate.schemas.scores.retrieval import MOST_POOLED, RECALLS, Figures, Recalls, ReportedRecalls, RetrievalScores


def retrieval_at(evaluations: Evaluations, version: int) -> RetrievalScores | None:
    """Return None unless each scored training owner has reported its recalls."""
    if not evaluations.has_recalls(version):
        return None
    found, units = dict[str, ReportedRecalls](), dict[str, float]()
    for name, facts in sorted(evaluations.facts[version].items()):
        if own := facts.get("recalls"):
            first = evaluations.facts.get(0, {}).get(name, {}).get("recalls", {})
            found[name] = ReportedRecalls(**own | {"zero_shot": own.get("zero_shot") or first.get("zero_shot")})
            units[name] = effective_size(found[name].images, evaluations.grouped_pairs(version, name))
    each = {name: mean_recalls([found[name]], [units[name]]) for name in found}
    owners = [name for name in found if name in evaluations.clients]
    images = sum(found[name].images for name in owners)
    pairs = sum(evaluations.grouped_pairs(version, name) for name in owners)
    return RetrievalScores(
        pooled=_pooled(evaluations, version, images, effective_size(images, pairs)),
        within_owners=mean_recalls([found[name] for name in owners], [units[name] for name in owners]),
        owners={name: each[name] for name in owners},
        held_out={name: own for name, own in each.items() if name in evaluations.held_out},
        earlier=Answers(evaluations, version).earlier("recall_earlier"),
    )


def long_captions_in(evaluations: Evaluations) -> int:
    """Return how many captions the text encoder has cut off, as far as the owners have said."""
    facts = (item for owners in evaluations.facts.values() for item in owners.items())
    counts = {owner: own["long_captions"] for owner, own in facts if 0 < own.get("long_captions", 0) <= 2**53}
    return int(sum(counts.values()))


def mean_recalls(parts: Sequence[ReportedRecalls], units: Sequence[float]) -> Recalls:
    """Return the mean of independent tests. units: how many independent images each is worth."""
    variances, worth = _means([p.variances for p in parts]), len(parts) / fmean(1 / own for own in units)
    final = _means([part.joint for part in parts])
    return Recalls(
        images=round(fmean(part.images for part in parts)),
        final={name: _estimate(value, variances[name] / len(parts), worth) for name, value in final.items()},
        zero_shot=_means([part.zero_shot for part in parts]),
        alone=_means([part.alone for part in parts]),
    )


def _pooled(evaluations: Evaluations, version: int, images: int, units: float) -> Recalls | None:
    """It counts only if one task of a simulation had all these images."""
    tasks = [ReportedRecalls(**own) for own in evaluations.reported(version, "pooled_recalls").values()]
    if evaluations.sites or [task.images for task in tasks] != [min(images, MOST_POOLED)]:
        return None
    return mean_recalls(tasks, [min(units, MOST_POOLED)])


def _means(parts: Sequence[Figures | None]) -> dict[str, float]:
    known = [part for part in parts if part] if all(parts) else []
    return dict(zip(RECALLS, map(fmean, zip(*known, strict=True)), strict=False))


def _estimate(value: float, variance: float, units: float) -> Estimate:
    """Wilson's interval for as many hits or misses as have this variance. One more unit keeps it from vanishing."""
    trials = (value * (1 - value) + 1 / units) / (variance + 1 / units**2)
    return share_of(value, trials)
