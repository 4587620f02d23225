"""The measure by which a run is shown: the AUC of several labels, the mean recall of captions, or else the accuracy.

An owner's AUC or mean recall takes the place of its accuracy, so the same code shows all three.
"""

from collections.abc import Mapping
from copy import copy
from statistics import fmean
from typing import Any

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.near_copies import stated
from quorate.schemas.report import Accuracies, HeldOut, Report
from quorate.schemas.scores.headline import Measure
from quorate.schemas.scores.ranking import AUC, ZERO_SHOT_AUC, OwnerRanking
from quorate.schemas.scores.retrieval import Recalls


def measure_of(report: Report) -> Measure:
    """Return the name of the figures that `owner_scores` has."""
    if report.headline.unstated == "near_copies":
        return report.headline.measure
    return "AUC" if report.ranking else "recall" if report.retrieval else "accuracy"


def measure_at(evaluations: Evaluations, version: int) -> Measure:
    """Return the measure that the owners have reported for a version."""
    return "AUC" if evaluations.reported(version, AUC) else "recall" if evaluations.has_recalls(version) else "accuracy"


def scores_in(facts: Mapping[str, Any], measure: Measure) -> tuple[float | None, float | None]:
    """Return the scores of zero-shot and of the model, from an owner's evaluation."""
    if measure == "recall":
        before, after = (facts.get("recalls", {}).get(model) for model in ("zero_shot", "joint"))
        return before and before[-1], after and after[-1]
    before, after = (ZERO_SHOT_AUC, AUC) if measure == "AUC" else ("zero_shot", "accuracy")
    return facts.get(before), facts.get(after)


def owner_scores(report: Report) -> Accuracies:
    """Return the scores of the owners in the run's measure."""
    if (found := report.ranking or report.retrieval) is None:
        return report.accuracy
    owners = {name: _means(found.owners.get(name)) for name in report.accuracy.final}
    known = [own.final for own in owners.values() if own.final is not None]
    return Accuracies(
        zero_shot={name: own.zero_shot for name, own in owners.items()},
        final={name: own.final for name, own in owners.items()},
        held_out={name: _means(own) for name, own in found.held_out.items()},
        mean=fmean(known),
        worst=min(known),
        tail=None,
        zero_shot_tail=None,
    )


def _means(own: OwnerRanking | Recalls | None) -> HeldOut:
    if isinstance(own, Recalls):
        return HeldOut(zero_shot=own.zero_shot.get("mean"), final=own.final["mean"].value)
    return HeldOut(**dict(own)) if own else HeldOut(zero_shot=None, final=None)


def measured(
    evaluations: Evaluations, version: int | None = None, *, as_reported: bool = False
) -> tuple[Measure, Evaluations]:
    """Return the measure at a version, by default the last one evaluated, and the evaluations in that measure.

    Unless it is the accuracy, these are a copy to read from. Validation images and rare classes keep their accuracies.
    as_reported: they keep their scores even if near copies inflate them.
    """
    if version is None:
        version = max((at for at in evaluations.facts if evaluations.reported(at, "accuracy")), default=0)
    measure = measure_at(evaluations, version)
    evaluations = evaluations if as_reported else stated(evaluations, version)
    if measure == "accuracy":
        return measure, evaluations
    shown, facts = copy(evaluations), evaluations.facts
    shown.accuracies = {
        at: {owner: scores_in(facts.get(at, {}).get(owner, {}), measure)[1] for owner in owners}
        for at, owners in evaluations.accuracies.items()
    }
    untrained = ((owner, scores_in(own, measure)[0]) for owners in facts.values() for owner, own in owners.items())
    shown.zero_shot = {owner: score for owner, score in untrained if score is not None}
    return measure, shown
