"""Adds up the right answers of all owners, exact or noisy."""

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.scores.intervals import effective_size, share_of
from quorate.schemas.scores.noisy import NoisyCounts, NoisyScores
from quorate.schemas.scores.overall import Overall


def overall_at(evaluations: Evaluations, version: int) -> Overall | None:
    """Return the accuracy over the test images of all training owners; None without scores."""
    accuracies = evaluations.at(version).clients
    images = evaluations.test_images(accuracies)
    if not (total := sum(images.values())):
        return None
    pairs = {owner: evaluations.grouped_pairs(version, owner) for owner in images}
    right = sum(round(accuracies[owner] * n) for owner, n in images.items())
    before = [round(evaluations.zero_shot[owner] * n) for owner, n in images.items() if owner in evaluations.zero_shot]
    return Overall(
        accuracy=share_of(right / total, evaluations.units(version, images)),
        zero_shot=sum(before) / total if len(before) == len(images) else None,
        right=right,
        images=images,
        units={owner: round(effective_size(n, pairs[owner]), 2) for owner, n in images.items() if pairs[owner]},
    )


def noisy_counts_at(evaluations: Evaluations, version: int) -> dict[str, NoisyCounts]:
    """Return those of each site that has sent some."""
    sent = evaluations.reported(version, "noisy_counts")
    return {site: NoisyCounts.model_validate(own) for site, own in sent.items()}


def noisy_scores_at(evaluations: Evaluations, version: int) -> NoisyScores | None:
    """Return None if no site has sent noisy counts of this version."""
    counts = noisy_counts_at(evaluations, version)
    return NoisyScores.of(counts, evaluations.classes) if counts else None
