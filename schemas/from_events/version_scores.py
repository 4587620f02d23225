"""The scores of a version together with whose they are, for all that shows a run while it goes on.

A slow site skips evaluations and a dead one never answers, so the newest scores are often of fewer owners.
"""

from statistics import fmean

from quorate.schemas.base import Frozen
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.headline import plain_headline_at
from quorate.schemas.from_events.measure import measure_at, scores_in
from quorate.schemas.run_records import Event
from quorate.schemas.scores.headline import Headline, Measure


class VersionScores(Frozen):
    """owners: the score of each training owner that has reported one, 0 to 1. left_out: whose scores are missing."""

    version: int
    measure: Measure
    headline: Headline
    owners: dict[str, float]
    left_out: tuple[str, ...] = ()

    @property
    def mean(self) -> float:
        """The mean over the owners."""
        return fmean(self.owners.values())

    @property
    def worst(self) -> float:
        """The lowest score of an owner."""
        return min(self.owners.values())


def scores_of(evaluations: Evaluations, version: int) -> VersionScores | None:
    """Return the scores of a version; None if no training owner has reported one."""
    measure, facts = measure_at(evaluations, version), evaluations.facts.get(version, {})
    scores = {owner: scores_in(facts[owner], measure)[1] for owner in sorted(facts) if owner in evaluations.clients}
    if not (owners := {owner: score for owner, score in scores.items() if score is not None}):
        return None
    return VersionScores(
        version=version,
        measure=measure,
        headline=plain_headline_at(evaluations, version, within_owners=True),
        owners=owners,
        left_out=evaluations.left_out(version),
    )


def newest_scores(evaluations: Evaluations) -> VersionScores | None:
    """Return the scores of the newest version that has any."""
    found = (scores_of(evaluations, version) for version in sorted(evaluations.accuracies, reverse=True))
    return next(filter(None, found), None)


class ScoreFeed:
    """Hands on the newest scores when they are complete, or else when the run goes on or waits without the others."""

    def __init__(self, evaluations: Evaluations) -> None:
        self.evaluations, self.has_news = evaluations, False

    def after(self, event: Event, *, is_complete: bool) -> VersionScores | None:
        """Return the scores that are due after an event, which the evaluations have. It forgets older versions."""
        self.has_news |= event.event == "evaluated"
        if not (self.has_news and (is_complete or event.event in ("committed", "waiting", "finished"))):
            return None
        self.has_news = False
        if scores := newest_scores(self.evaluations):
            self.evaluations.forget_before(scores.version)
        return scores
