"""The best version by validation score, and when to stop because no better one comes.

Pure functions of the record that each commit stores. Evaluations may end in any order; versions are judged in theirs.
"""

from collections.abc import Callable, Collection

from quorate.schemas.causes import Reason, Stop
from quorate.schemas.experiment import Evaluate
from quorate.schemas.run_records import Candidate, Validation
from quorate.schemas.scores.class_scores import Predictions


def begin(validation: Validation, candidate: Candidate) -> Validation:
    """With a version whose evaluation is asked for, unless it is known already."""
    if candidate.version <= validation.last:
        return validation
    return validation.model_copy(update={"pending": (*validation.pending, candidate), "last": candidate.version})


def add(validation: Validation, version: int, site: str, accuracy: float) -> Validation:
    """With the accuracy of one more client. It comes too late if the version is judged already."""

    def added(candidate: Candidate) -> Candidate:
        clients, total = candidate.sites.get(site, (0, 0.0))
        return candidate.model_copy(update={"sites": candidate.sites | {site: (clients + 1, total + accuracy)}})

    return _changed(validation, version, added)


def add_predictions(validation: Validation, version: int, site: str, counts: Predictions, score: str) -> Validation:
    """With the predictions of one more task, for another score than accuracy."""
    kept = counts if score == "auc" else counts.model_copy(update={"histograms": {}})  # each commit stores them

    def added(candidate: Candidate) -> Candidate:
        return candidate.model_copy(update={"score": score, "predictions": (*candidate.predictions, (site, kept))})

    return _changed(validation, version, added)


def _changed(validation: Validation, version: int, change: Callable[[Candidate], Candidate]) -> Validation:
    pending = (change(c) if c.version == version else c for c in validation.pending)
    return validation.model_copy(update={"pending": tuple(pending)})


def judge(validation: Validation, awaited: Collection[int]) -> Validation:
    """With the pending versions compared with the best one, up to the first whose evaluation is still awaited."""
    pending = list(validation.pending)
    best = validation.best
    since_best = validation.since_best
    while pending and pending[0].version not in awaited:
        candidate = pending.pop(0)
        if candidate.sites and (best is None or _is_better(candidate, best)):
            best = candidate
            since_best = 0
        elif candidate.sites:
            since_best += 1
    return Validation(pending=tuple(pending), last=validation.last, best=best, since_best=since_best)


def _is_better(candidate: Candidate, best: Candidate) -> bool:
    """Compared at the sites that have evaluated both, so that a hard site cannot help a version by its silence."""
    common = sorted(candidate.sites.keys() & best.sites.keys())
    return not common or candidate.value(common) > best.value(common)


def why_stop(validation: Validation, spec: Evaluate) -> Reason | None:
    """Why the run should stop early; None if it should not."""
    if spec.patience is None or validation.best is None or validation.since_best < spec.patience:
        return None
    return Stop.NO_IMPROVEMENT.reason(spec.score, validation.best.version)
