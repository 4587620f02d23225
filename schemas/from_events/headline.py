"""The headline of a version, from what the owners have reported."""

from collections.abc import Sequence
from statistics import harmonic_mean

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.measure import measure_at
from quorate.schemas.from_events.near_copies import near_copies_at
from quorate.schemas.from_events.overall import noisy_counts_at, overall_at
from quorate.schemas.from_events.ranking import mean_auc_at, tally_at
from quorate.schemas.from_events.retrieval import retrieval_at
from quorate.schemas.scores.headline import RARE_CLASS, Headline
from quorate.schemas.scores.intervals import Estimate
from quorate.schemas.scores.noisy import NoisyCounts, NoisyScores


def headline_at(evaluations: Evaluations, version: int, *, within_owners: bool = False) -> Headline:
    """Return the score over the test images of all training owners, or why there is none.

    If the noisy counts of a private model have shown a rare class, it is the balanced accuracy.
    within_owners: as in `plain_headline_at`.
    """
    if counts := noisy_counts_at(evaluations, version):
        return _noisy(counts, evaluations.classes)
    headline = plain_headline_at(evaluations, version, within_owners=within_owners)
    has_rare_class = any(evaluations.reported(at, RARE_CLASS) for at in evaluations.facts)
    return _balanced(headline, evaluations, version) if has_rare_class and headline.commonest else headline


def plain_headline_at(evaluations: Evaluations, version: int, *, within_owners: bool = False) -> Headline:
    """Return the headline without balanced classes, so that it suits other runs and the owners' own scores.

    within_owners: with captions, each owner searches its own images. Only the last version of a simulation also
    searches all together, which gives a lower recall. So a curve or a series of lines needs this.
    """
    if counts := noisy_counts_at(evaluations, version):
        return _noisy(counts, classes=())
    if (headline := _exact(evaluations, version, within_owners)) is None:
        return Headline(unstated="kept_at_sites" if evaluations.keeps_scores else "untested")
    copies = near_copies_at(evaluations, version)
    return headline.without_score("near_copies") if copies and copies.is_inflated else headline


def _exact(evaluations: Evaluations, version: int, within_owners: bool) -> Headline | None:
    measure = measure_at(evaluations, version)
    tested = evaluations.test_images(evaluations.reported(version, "accuracy"))
    images = sum(tested.values())
    if measure == "AUC":
        score, zero_shot = mean_auc_at(evaluations, version)
    elif retrieval := retrieval_at(evaluations, version):
        pooled = None if within_owners else retrieval.pooled
        recalls = pooled or retrieval.within_owners
        score = recalls.final["mean"]
        zero_shot = recalls.zero_shot.get("mean")
        images = pooled.images if pooled else images  # of too many, a sample is searched
    elif overall := overall_at(evaluations, version):
        score = overall.accuracy
        zero_shot = overall.zero_shot
    else:
        return None
    units = min(images, evaluations.units(version, tested))
    is_counted = tested.keys() <= evaluations.predictions.get(version, {}).keys()
    commonest = tally_at(evaluations, version).commonest if is_counted else None
    return Headline(measure=measure, score=score, images=images, units=units, zero_shot=zero_shot, commonest=commonest)


def _balanced(plain: Headline, evaluations: Evaluations, version: int) -> Headline:
    """The test images are worth less, because those of the smallest class weigh most."""
    tally = tally_at(evaluations, version)
    sizes = [own.images for own in tally.classes if own.images]
    if not sizes:  # early scores come without their classes
        return plain
    return Headline(
        score=tally.balanced_accuracy,
        images=plain.images,
        units=plain.units * len(sizes) * harmonic_mean(sizes) / sum(sizes),
        zero_shot=evaluations.zero_shot_scores(version).recall,
        is_balanced=True,
    )


def _noisy(counts: dict[str, NoisyCounts], classes: Sequence[str]) -> Headline:
    scores = NoisyScores.of(counts, classes)
    if scores.is_balanced:
        counts = {name: site for name, site in counts.items() if name not in scores.without_classes}
    images = max(0, round(sum(sum(site.outcomes) for site in counts.values())))
    found = Headline(
        score=Estimate(**dict(scores.accuracy)),
        images=images,
        units=images,
        zero_shot=scores.zero_shot.value if scores.zero_shot and scores.zero_shot.is_telling else None,
        is_noisy=True,
        is_balanced=scores.is_balanced,
        noise=2 * sum(site.noise**2 for site in counts.values()),
    )
    return found if scores.accuracy.is_telling else found.without_score("noise")
