"""The 95 % interval of one owner's score, which counts a patient or another group once."""

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.measure import scores_in
from quorate.schemas.from_events.retrieval import mean_recalls
from quorate.schemas.scores.headline import Measure
from quorate.schemas.scores.intervals import effective_size, share_of
from quorate.schemas.scores.ranking import AUC_VARIANCE
from quorate.schemas.scores.retrieval import ReportedRecalls
from quorate.schemas.scores.tally import Tally


def owner_interval(evaluations: Evaluations, version: int, owner: str, measure: Measure) -> tuple[float, float] | None:
    """Return its bounds, or None without a score."""
    images, pairs = evaluations.examples.get(owner), evaluations.grouped_pairs(version, owner)
    facts = evaluations.facts.get(version, {}).get(owner, {})
    score = scores_in(facts, measure)[1]
    if measure == "accuracy" and owner in evaluations.held_out:
        score = evaluations.known_at(version).get(owner)
    if score is None or not images:
        return None
    units = effective_size(max(1, images), pairs)
    if measure == "accuracy":
        found = share_of(round(score * images) / images, units)
    elif measure == "recall":
        found = mean_recalls([ReportedRecalls(**facts["recalls"])], [units]).final["mean"]
    else:
        counts = evaluations.predictions.get(version, {}).get(owner)
        parts = [(counts, pairs)] if counts else []
        found = Tally(evaluations.classes, parts, auc_variance=facts.get(AUC_VARIANCE, 0.0)).auc_around(score, units)
    return found.low, found.high
