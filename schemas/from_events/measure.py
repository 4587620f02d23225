"""The measure by which a run is shown: the AUC if its owners have reported one, and else the accuracy.

An owner's AUC is the mean over its labels. It takes the place of its accuracy, so the same code shows both.
"""

from copy import copy
from statistics import fmean
from typing import Literal

from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.report import Accuracies, HeldOut, Report
from quorate.schemas.scores.ranking import AUC, ZERO_SHOT_AUC

Measure = Literal["accuracy", "AUC"]


def measure_of(report: Report) -> Measure:
    """Return the name of the figures that `owner_scores` has."""
    return "AUC" if report.ranking else "accuracy"


def owner_scores(report: Report) -> Accuracies:
    """Return the scores of the owners in the run's measure."""
    if report.ranking is None:
        return report.accuracy
    owners = {name: report.ranking.owners.get(name) for name in report.accuracy.final}
    known = [own.final for own in report.ranking.owners.values()]
    return Accuracies(
        zero_shot={name: own.zero_shot if own else None for name, own in owners.items()},
        final={name: own.final if own else None for name, own in owners.items()},
        held_out={name: HeldOut(**dict(own)) for name, own in report.ranking.held_out.items()},
        mean=fmean(known),
        worst=min(known),
        tail=None,
        zero_shot_tail=None,
    )


def measured(evaluations: Evaluations, version: int | None = None) -> tuple[Measure, Evaluations]:
    """Return the measure at a version, by default the last one evaluated, and the evaluations in that measure.

    With the AUC, these are a copy to read from, without scores on validation images or rare classes.
    """
    if version is None:
        version = max((at for at in evaluations.facts if evaluations.reported(at, "accuracy")), default=0)
    if not evaluations.reported(version, AUC):
        return "accuracy", evaluations
    shown, facts = copy(evaluations), evaluations.facts
    shown.accuracies = {
        at: {owner: facts.get(at, {}).get(owner, {}).get(AUC) for owner in owners}
        for at, owners in evaluations.accuracies.items()
    }
    shown.zero_shot = {
        owner: own[ZERO_SHOT_AUC] for owners in facts.values() for owner, own in owners.items() if ZERO_SHOT_AUC in own
    }
    shown.validations, shown.tails, shown.zero_shot_tail = {}, {}, {}
    return "AUC", shown
