"""The headline of a version, from what the owners have reported."""

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.measure import measure_at
from quorate.schemas.from_events.near_copies import near_copies_at
from quorate.schemas.from_events.overall import noisy_counts_at, overall_at
from quorate.schemas.from_events.ranking import mean_auc_at
from quorate.schemas.from_events.retrieval import retrieval_at
from quorate.schemas.scores.headline import Headline, Measure
from quorate.schemas.scores.intervals import Estimate
from quorate.schemas.scores.noisy import NoisyCounts, NoisyScores


def headline_at(evaluations: Evaluations, version: int) -> Headline:
    """Return the score over the test images of all training owners, or why there is none."""
    if counts := noisy_counts_at(evaluations, version):
        return _noisy(counts)
    measure = measure_at(evaluations, version)
    if (found := _score(evaluations, version, measure)) is None:
        return Headline(unstated="kept_at_sites" if evaluations.keeps_scores else "untested")
    images = evaluations.test_images(evaluations.reported(version, "accuracy"))
    score, zero_shot = found
    units = evaluations.units(version, images)
    headline = Headline(measure=measure, score=score, images=sum(images.values()), units=units, zero_shot=zero_shot)
    copies = near_copies_at(evaluations, version)
    return headline.without_score("near_copies") if copies and copies.is_inflated else headline


def _score(evaluations: Evaluations, version: int, measure: Measure) -> tuple[Estimate, float | None] | None:
    """Return the score, and that without training."""
    if measure == "AUC":
        return mean_auc_at(evaluations, version)
    if retrieval := retrieval_at(evaluations, version):
        return retrieval.main.final["mean"], retrieval.main.zero_shot.get("mean")
    overall = overall_at(evaluations, version)
    return (overall.accuracy, overall.zero_shot) if overall else None


def _noisy(counts: dict[str, NoisyCounts]) -> Headline:
    scores = NoisyScores.of(counts, classes=())
    images = max(0, round(sum(sum(site.outcomes) for site in counts.values())))
    found = Headline(
        score=Estimate(**dict(scores.accuracy)),
        images=images,
        units=images,
        zero_shot=scores.zero_shot.value if scores.zero_shot.is_telling else None,
        is_noisy=True,
        noise=2 * sum(site.noise**2 for site in counts.values()),
    )
    return found if scores.accuracy.is_telling else found.without_score("noise")
