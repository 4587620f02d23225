"""Adds up the right answers of all owners, and says when that tells more than the owners' mean."""

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.orchestrator.outcome.confidence_intervals import span
from quorate.schemas.scores.overall import Overall

NOTABLE = 0.02
"""A difference between the two accuracies that the result shows."""
MOST_NAMED = 2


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
