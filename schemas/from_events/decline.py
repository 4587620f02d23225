"""The one rule that says whether a version clearly loses to its start. It is the same for all methods.

It judges by the headline. If the sites keep their scores, it reads only the noisy counts that they have released, so
the verdict costs no privacy. Those compare the model with zero-shot, also after `start_from`.
"""

from collections.abc import Iterator, Mapping, Sequence
from math import sqrt
from statistics import NormalDist

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.headline import headline_at
from quorate.schemas.from_events.overall import noisy_counts_at
from quorate.schemas.scores.decline import Decline
from quorate.schemas.scores.headline import Headline
from quorate.schemas.scores.intervals import Z
from quorate.schemas.scores.noisy import NoisyCounts, NoisyScores
from quorate.schemas.scores.overall import FEWEST_OF_OWNER

RELEASED = "released_counts"
"""The fact with an owner's noisy counts in a site's own copy of a run, whose headline is exact."""

RISK = 0.01
"""The chance that noisy counts show a decline of a model that is as good as zero-shot."""


def decline_at(evaluations: Evaluations, version: int) -> Decline | None:
    """Return None unless this version is clearly worse than zero-shot, or than the model of `start_from`."""
    if not version:
        return None
    own = {owner: NoisyCounts.model_validate(sent) for owner, sent in evaluations.reported(version, RELEASED).items()}
    counts = noisy_counts_at(evaluations, version) | own
    if counts:
        return decline_in(counts, evaluations.classes)
    if evaluations.keeps_scores:
        return None
    return next(filter(None, (_against(*pair) for pair in _starts(evaluations, version))), None)


def decline_in(counts: Mapping[str, NoisyCounts], classes: Sequence[str], risk: float = RISK) -> Decline | None:
    """Return the decline against zero-shot that the counts of these sites show together."""
    scores = _of_telling_classes(counts, classes)
    if scores.zero_shot is None or not scores.accuracy.is_telling:
        return None
    margin = scores.margin / Z * NormalDist().inv_cdf(1 - risk)
    before, after = scores.zero_shot.value, scores.accuracy.value
    words = f"{100 * (after - before):+.0f} ± {100 * scores.margin:.0f} points against zero-shot"
    found = Decline(before=before, after=after, margin=margin, words=words)
    return found if found.is_clear else None


def _of_telling_classes(counts: Mapping[str, NoisyCounts], classes: Sequence[str]) -> NoisyScores:
    """In a balanced accuracy, a class whose count is lost in the noise would hide any loss of the others."""
    scores = NoisyScores.of(counts, classes)
    telling = [k for k, recall in enumerate(scores.recall.values()) if recall.is_telling]
    if not scores.is_balanced or not 2 <= len(telling) < len(classes):
        return scores
    kept = {name: site.of_classes(telling) for name, site in counts.items() if name not in scores.without_classes}
    return NoisyScores.of(kept, [classes[k] for k in telling])


def _starts(evaluations: Evaluations, version: int) -> Iterator[tuple[float | None, Headline]]:
    """The score of each start, with the headline on the same images."""
    first, last = (evaluations.reported(at, "accuracy").keys() for at in (0, version))
    if evaluations.experiment.get("start_from") and first == last:
        before, after = (headline_at(evaluations, at, within_owners=True) for at in (0, version))
        yield before.value if before.name == after.name else None, after
    headline = headline_at(evaluations, version)
    yield headline.zero_shot, headline


def _against(before: float | None, headline: Headline) -> Decline | None:
    """The margin treats the two scores as independent. That errs on the safe side, because models share errors."""
    if before is None or headline.score is None or headline.units < FEWEST_OF_OWNER:
        return None
    after = headline.score.value
    words = f"{headline.name} {100 * before:.1f} to {100 * after:.1f} %".removeprefix("accuracy ")
    found = Decline(before=before, after=after, margin=sqrt(2) * (headline.score.high - after), words=words)
    return found if found.is_clear else None
