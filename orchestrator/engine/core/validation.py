"""The best version by validation score, and when to stop because no better one comes.

Pure functions of the record that each commit stores. Evaluations may end in any order; versions are judged in theirs.
"""

from collections.abc import Callable, Collection, Mapping
from math import sqrt

from quorate.schemas.causes import Reason, Stop
from quorate.schemas.experiment import Evaluate
from quorate.schemas.run_records import Candidate, Validation
from quorate.schemas.scores.class_scores import Predictions
from quorate.schemas.scores.headline import VALIDATION_IMAGES, VALIDATION_SCORES
from quorate.schemas.scores.intervals import Z


def begin(validation: Validation, candidate: Candidate) -> Validation:
    """With a version whose evaluation is asked for, unless it is known already."""
    if candidate.version <= validation.last:
        return validation
    return validation.model_copy(update={"pending": (*validation.pending, candidate), "last": candidate.version})


def add(validation: Validation, version: int, site: str, accuracy: float) -> Validation:
    """With the accuracy of one more client. It comes too late if the version is judged already."""

    def added(candidate: Candidate) -> Candidate:
        return candidate.model_copy(update={"sites": _counted(candidate.sites, site, accuracy, 1)})

    return _changed(validation, version, added)


def add_by_images(validation: Validation, version: int, site: str, metrics: Mapping[str, float]) -> Validation:
    """With the scores of one more client, which count once for each of its validation images."""
    images = int(min(metrics.get(VALIDATION_IMAGES, 0), 2**32))
    scores = {name: metrics[metric] for name, metric in VALIDATION_SCORES.items() if metric in metrics and images > 0}

    def added(candidate: Candidate) -> Candidate:
        sums = {name: _counted(candidate.by_images.get(name, {}), site, own, images) for name, own in scores.items()}
        return candidate.model_copy(update={"by_images": candidate.by_images | sums})

    return _changed(validation, version, added)


def _counted(sums: dict[str, tuple[int, float]], site: str, score: float, times: int) -> dict[str, tuple[int, float]]:
    count, total = sums.get(site, (0, 0.0))
    return sums | {site: (count + times, total + times * score)}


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
    """Compared at the sites that have evaluated both, so that a hard site cannot help a version by its silence.

    An untrained version beats a trained one only by more than chance. On a few images it often leads by luck.
    """
    if candidate.sites.keys().isdisjoint(best.sites):
        return True
    new, old = candidate.value(best), best.value(candidate)
    images = min(candidate.images, best.images)
    if candidate.is_untrained == best.is_untrained:
        return new > old
    return _is_clearly_above(new, old, images) if candidate.is_untrained else not _is_clearly_above(old, new, images)


def _is_clearly_above(one: float, other: float, images: int) -> bool:
    """By the 95 % interval of Agresti and Caffo (2000) for the difference of two shares."""
    first, second = ((images * score + 1) / (images + 2) for score in (one, other))
    return first - second > Z * sqrt((first * (1 - first) + second * (1 - second)) / (images + 2))


def why_stop(validation: Validation, spec: Evaluate) -> Reason | None:
    """Why the run should stop early; None if it should not."""
    if spec.patience is None or validation.best is None or validation.since_best < spec.patience:
        return None
    return Stop.NO_IMPROVEMENT.reason(validation.best.measure, validation.best.version)
