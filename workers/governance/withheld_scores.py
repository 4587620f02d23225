"""Takes the scores out of an evaluation that a site's policy does not let leave.

Nothing is rounded, and no single cell is left out: the other figures would then be wrong, or would give it away.
"""

from collections.abc import Iterator
from typing import Any

from quorate.schemas._trust import FOUND, NEAR_COPY_METRICS, SEARCHED
from quorate.schemas.class_scores import Predictions, _by_number, _units
from quorate.schemas.messages import ClientResult
from quorate.schemas.policy import Policy

PER_CLASS = ("predictions", "zero_shot_predictions", "personal_predictions", "validation_predictions")
RARE_CLASSES = ("tail", "tail_zero_shot", "tail_examples")
WITHHELD = "per_class_withheld"
"""The metric that tells the run whose images its scores per class do not cover."""


def allowed_part(result: ClientResult, policy: Policy) -> ClientResult:
    """The result of an evaluation as it may leave."""
    if policy.per_class and policy.min_count == 1:
        return result
    result = result._without_doubt()  # its histograms have bins with a single image
    counted: dict[str, Predictions] = {name: found for name in PER_CLASS if (found := getattr(result, name))}
    metrics, rare = dict(result.metrics), result.metrics.get("tail_examples", 0)
    if not policy.per_class or any(map(policy.is_too_few, (rare, metrics.get("examples", 0) - rare))):
        metrics = {name: value for name, value in metrics.items() if name not in RARE_CLASSES}
    if any(map(policy.is_too_few, (metrics.get(FOUND, 0), metrics.get(SEARCHED, 0) - metrics.get(FOUND, 0)))):
        metrics = {name: value for name, value in metrics.items() if name not in NEAR_COPY_METRICS}
    changes: dict[str, Any] = {name: found.model_copy(update={"histograms": {}}) for name, found in counted.items()}
    has_small_cell = any(policy.is_too_few(count) for found in counted.values() for count in _cells(found))
    if counted and (has_small_cell or not policy.per_class):
        baselines = result.baselines and result.baselines.model_copy(update={"commonest": None})
        changes = dict.fromkeys(counted) | {"baselines": baselines}
        metrics[WITHHELD] = 1.0
    return _with_allowed_comparisons(result.model_copy(update=changes | {"metrics": metrics}), policy)


def _with_allowed_comparisons(result: ClientResult, policy: Policy) -> ClientResult:
    """Without the comparisons by class: beside an accuracy, a balanced one can give the cells of a matrix away.

    Every interval shows about how many groups there are. If these are too few, all images count as one group.
    """
    comparisons = {asked: pair for asked, pair in result.comparisons.items() if asked != "equal_classes"}
    metrics = result.metrics | ({"balanced_withheld": 1.0} if "equal_classes" in result.comparisons else {})
    changes: dict[str, Any] = {"comparisons": comparisons, "class_changes": {}}
    images, pairs = metrics.get("examples", 0.0), metrics.get("grouped_pairs", 0.0)
    if pairs and policy.is_too_few(_units(images, pairs)):
        metrics |= {"grouped_pairs": images * (images - 1) / 2, "comparisons_withheld": 1.0}
        changes |= {"comparisons": {}, "baselines": None}
    return result.model_copy(update=changes | {"metrics": metrics})


def _cells(predictions: Predictions) -> Iterator[float]:
    """The cells of the confusion matrix, or of that of each label, and the groups of each class."""
    for scores in _by_number({c: str(c) for c in predictions.grouped_pairs}, [predictions]):
        yield _units(scores.images, scores.grouped_pairs)
    yield from (count for *_, count in predictions.cells)
    for label in predictions.labels.values():
        missed, wrong = label.images - label.right, label.taken - label.right
        yield from (label.right, missed, wrong, predictions.images - label.images - wrong)
