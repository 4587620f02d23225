"""Adds up the right answers of all owners, and says when that tells more than the owners' mean."""

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.orchestrator.outcome.confidence_intervals import span, wilson
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.scores._paired import FOLD_FACTOR
from quorate.schemas.scores._scored import Estimate
from quorate.schemas.scores.class_scores import _units
from quorate.schemas.scores.overall import Overall

NOTABLE = 0.02
"""A difference between the two accuracies that the result shows."""
MOST_NAMED = 2


def overall_at(evaluations: Evaluations, version: int) -> Overall | None:
    """Return None without scores, or unless each image has one class."""
    accuracies, zero_shot = evaluations.at(version).clients, evaluations.zero_shot
    images = {owner: int(n) for owner in accuracies if 1 <= (n := evaluations.examples.get(owner, 0)) <= 2**53}
    pairs = {owner: evaluations.grouped_pairs(version, owner) for owner in images}
    right, total = sum(round(accuracies[owner] * n) for owner, n in images.items()), sum(images.values())
    if not total or evaluations.objective != "single_label":
        return None
    units = _units(total, sum(pairs.values())) / (FOLD_FACTOR if evaluations.cross_validated else 1)
    low, high = wilson(right / total * units, units)
    before = [round(zero_shot[owner] * n) for owner, n in images.items() if owner in zero_shot]
    return Overall(
        accuracy=Estimate(value=right / total, low=low, high=high),
        zero_shot=sum(before) / total if len(before) == len(images) else None,
        right=right,
        images=images,
        units={owner: round(_units(n, pairs[owner]), 2) for owner, n in images.items() if pairs[owner]},
    )


def sentences(overall: Overall | None, mean: float | None) -> list[str]:
    """Return none if the owners' mean says the same, and rests on enough images."""
    if overall is None or mean is None or not (overall.needs_counts or abs(mean - overall.accuracy.value) >= NOTABLE):
        return []
    accuracy, images = overall.accuracy, overall.images
    facts = [f"{overall.right:,} of {sum(images.values()):,}", f"95 % interval {span(accuracy)}"]
    facts += [] if overall.zero_shot is None else [f"{percent(overall.zero_shot)} without training"]
    said = [f"over all test images: {percent(accuracy.value)} ({'; '.join(facts)})"]
    if overall.is_mean_swayed:
        small = overall.small_owners or [min(images, key=overall.units_of)]
        named = [f"{owner} ({counted(images[owner], 'test image')})" for owner in small]
        said.append(f"rely on that figure, because small owners sway the mean: {listed(named, MOST_NAMED)}")
    return said
