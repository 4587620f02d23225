"""Reduces a site's messages to what `schemas/disclosure.py` lists for the run and the policy.

A row of that list also stays at the site if it would show a count below `min_count`. No score is rounded, and no
single cell is left out: the other figures would then be wrong, or would give it away.
"""

from collections.abc import Iterable, Iterator

from quorate.schemas import disclosure
from quorate.schemas.disclosure import MOST_REVEALING, Disclosure, ExperimentJson
from quorate.schemas.listed_parts import listed, listed_part
from quorate.schemas.messages import ClientResult, Description, Manifest, Split, TaskFailure
from quorate.schemas.policy import Policy
from quorate.schemas.privacy import keeps_scores
from quorate.schemas.scores._trust import FOUND, SEARCHED
from quorate.schemas.scores.class_scores import Predictions, _by_number
from quorate.schemas.scores.intervals import effective_size
from quorate.schemas.scores.ranking import AUC
from quorate.schemas.scores.retrieval import LONG_CAPTIONS

PER_CLASS = ("predictions", "zero_shot_predictions", "personal_predictions", "validation_predictions")
RARE_CLASSES = tuple(disclosure.RARE.fields["metrics"].split())
WITHHELD = "per_class_withheld"
"""The metric that tells the run whose images its scores per class do not cover."""


def allowed_message[Message: (Description, Manifest, TaskFailure)](
    message: Message, policy: Policy, experiment: ExperimentJson, *, is_training: bool, of_method: Iterable[str] = ()
) -> Message:
    """The message as it may leave. is_training: it is about a task of that kind. of_method: its updates' metrics."""
    allowed = listed(row.fields for row in disclosure.disclosures(experiment, policy))
    if policy.level == "noise":
        return listed_part(message if is_training else _with_noisy_counts_only(message), allowed)
    if isinstance(message, Description):
        return listed_part(message.model_copy(update=_warned_counts(message, policy)), allowed)
    if isinstance(message, TaskFailure):
        return listed_part(message, allowed)
    if is_training:
        return listed_part(message, disclosure.listed_for_training(experiment, policy, of_method))
    results = tuple(allowed_part(result, policy, experiment) for result in message.results)
    unreported = sum(result.encodes for result in message.results) - sum(result.encodes for result in results)
    return listed_part(
        message.model_copy(update={"results": results, "encodes": message.encodes - unreported}), allowed
    )


def _with_noisy_counts_only[Message: (Description, Manifest, TaskFailure)](message: Message) -> Message:
    """Not even the id of a personal model leaves, because the images decide whether there is one."""
    if not isinstance(message, Manifest):
        return message
    results = tuple(ClientResult(client=own.client, noisy_counts=own.noisy_counts) for own in message.results)
    return message.model_copy(update={"results": results})


def allowed_part(result: ClientResult, policy: Policy, experiment: ExperimentJson = MOST_REVEALING) -> ClientResult:
    """The result of an evaluation as it may leave, with metrics that tell the run what is missing."""
    if keeps_scores(experiment):
        return disclosure.without_scores(result)
    closed = [disclosure.TRAINING, *_rows_with_small_counts(result, policy)]
    rows = [row for row in disclosure.disclosures(experiment, policy) if row not in closed]
    sent = listed_part(result, listed(row.fields for row in rows))
    earlier = sent.comparisons.get("earlier")
    if earlier and earlier.images < result.metrics.get("examples", 0) and disclosure.MATRICES not in rows:
        # It leaves out the images of new classes, so it is a score per class.
        sent = sent.model_copy(update={"comparisons": {k: v for k, v in sent.comparisons.items() if k != "earlier"}})
    return sent.model_copy(update={"metrics": sent.metrics | _notes(result, sent, policy)})


def _warned_counts(description: Description, policy: Policy) -> dict[str, object]:
    """The fields with counts that a run only reports. A small count becomes 0, which reports nothing."""

    def told(count: int) -> int:
        return 0 if policy.is_too_few(count) else count

    if changes := description.split_changes:
        changes = changes.model_copy(update={"new": told(changes.new), "not_tested": told(changes.not_tested)})
    return {
        "skipped": told(description.skipped),
        "split_changes": changes,
        "clients": {name: _without_small_origins(own, policy) for name, own in description.clients.items()},
        "held_out": {name: _without_small_origins(own, policy) for name, own in description.held_out.items()},
    }


def _without_small_origins(split: Split, policy: Policy) -> Split:
    """All three counts stay at the site, because two of them would give the third away."""
    origins = {"chosen": split.chosen, "drawn": split.drawn, "earlier": split.earlier}
    is_small = any(map(policy.is_too_few, origins.values()))
    return split.model_copy(update=dict.fromkeys(origins, 0)) if is_small else split


def _rows_with_small_counts(result: ClientResult, policy: Policy) -> list[Disclosure]:
    images, rare, searched, found = (result.metrics.get(m, 0) for m in ("examples", "tail_examples", SEARCHED, FOUND))
    shown = (
        (disclosure.RARE, [rare, images - rare]),
        (disclosure.NEAR_COPIES, [found, searched - found]),
        (disclosure.MATRICES, [count for matrix in _matrices(result) for count in _cells(matrix)]),
        (disclosure.RANKING, [_groups(result), *_sides(result.predictions)]),
        (disclosure.RECALLS, [images, _groups(result)]),
        (disclosure.CUT_CAPTIONS, [result.metrics.get(name, 0) for name in LONG_CAPTIONS]),
        (disclosure.COMPARISONS, [images] if result.recalls else []),
        (disclosure.COMPARISONS, [_groups(result)]),  # every interval shows about how many groups there are
    )
    return [row for row, counts in shown if any(map(policy.is_too_few, counts))]


def _notes(result: ClientResult, sent: ClientResult, policy: Policy) -> dict[str, float]:
    """The metrics that say what is withheld. If there are too few groups, all images count as one."""
    notes = {}
    if _matrices(result) and not _matrices(sent):
        notes[WITHHELD] = 1.0
    if "equal_classes" in result.comparisons and "equal_classes" not in sent.comparisons:
        notes["balanced_withheld"] = 1.0
    if AUC in result.metrics and AUC not in sent.metrics:
        notes["auc_withheld"] = 1.0
    if result.thresholds and not sent.thresholds:
        notes["thresholds_withheld"] = 1.0
    if policy.is_too_few(_groups(result)):
        images = result.metrics["examples"]
        notes |= {"grouped_pairs": images * (images - 1) / 2, "comparisons_withheld": 1.0}
    return notes


def _groups(result: ClientResult) -> float:
    """About how many groups the test images are of; 0 if they have none."""
    pairs = result.metrics.get("grouped_pairs", 0.0)
    return effective_size(result.metrics.get("examples", 0.0), pairs) if pairs else 0


def _matrices(result: ClientResult) -> list[Predictions]:
    return [found for name in PER_CLASS if (found := getattr(result, name))]


def _sides(predictions: Predictions | None) -> Iterator[float]:
    """The groups of each class, and the images that have each label, that lack it, and for which it is unknown."""
    if predictions is None:
        return
    for scores in _by_number({c: str(c) for c in predictions.grouped_pairs}, [predictions]):
        yield effective_size(scores.images, scores.grouped_pairs)
    for label in predictions.labels.values():
        yield from (label.images, predictions.images - label.images - label.unknown, label.unknown)


def _cells(predictions: Predictions) -> Iterator[float]:
    """The cells of the confusion matrix, or of that of each label, and the counts of `_sides`."""
    yield from _sides(predictions)
    yield from (count for *_, count in predictions.cells)
    for label in predictions.labels.values():
        missed, wrong = label.images - label.right, label.taken - label.right
        yield from (label.right, missed, wrong, predictions.images - label.images - label.unknown - wrong)
