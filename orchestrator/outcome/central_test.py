"""The score of a version on the central test set."""

from quorate.orchestrator.outcome.owner_intervals import owner_interval
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.measure import measured
from quorate.schemas.scores.central_test import CENTRAL_TEST, CentralTest


def central_test_at(evaluations: Evaluations, version: int) -> CentralTest | None:
    """Return None unless the run has such a set, and has scored this version on it."""
    if CENTRAL_TEST not in evaluations.held_out:
        return None
    measure, scores = measured(evaluations, version)
    value = scores.accuracies.get(version, {}).get(CENTRAL_TEST)
    bounds = owner_interval(evaluations, version, CENTRAL_TEST, measure)
    if value is None or bounds is None:
        return None
    return CentralTest(
        measure=measure,
        images=int(evaluations.examples[CENTRAL_TEST]),
        value=value,
        low=bounds[0],
        high=bounds[1],
        zero_shot=scores.zero_shot.get(CENTRAL_TEST),
    )
