"""The list of everything that leaves a site. The model card, `quorate check` and docs/privacy.md show it.

tests/runs/test_disclosure.py fails if a message has a field or a metric that is not listed here.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any

from quorate.schemas.privacy import keeps_scores

ExperimentJson = Mapping[str, Any]
"""An experiment as a journal of any release has it."""


@dataclass(frozen=True)
class Disclosure:
    """One kind of information that leaves a site.

    fields: those that carry it, separated by spaces, by the name of their class or under `metrics`.
    when: in words, if not always. is_sent: whether an experiment may ask for it.
    """

    what: str
    fields: Mapping[str, str]
    when: str = ""
    is_sent: Callable[[ExperimentJson], object] = lambda _: True

    def __str__(self) -> str:
        return f"{self.what} ({self.when})" if self.when else self.what


def _counts_validation(experiment: ExperimentJson) -> bool:
    evaluate = experiment.get("evaluate", {})
    return bool(evaluate.get("thresholds") or evaluate.get("score", "accuracy") != "accuracy")


DISCLOSURES = (
    Disclosure(
        "the names of the site, its clients and its classes, and the numbers of images and of unreadable files",
        {
            "Description": "site clients held_out classes skipped",
            "Split": "train val test",
            "ClientResult": "client weight",
            "Label": "client weight",
        },
    ),
    Disclosure(
        "the names of its domains",
        {"Description": "domains"},
        when="held-out ones; others only with partition `by_domain` or `share_domains: true` in site.yaml",
    ),
    Disclosure(
        "how many images are new or left out of the test, and whether the earlier split is on record",
        {"Description": "split_changes", "SplitChanges": "new not_tested is_complete"},
        when="with `start_from`",
        is_sent=lambda experiment: experiment.get("start_from"),
    ),
    Disclosure(
        "updates, which the method computes from the images and their labels",
        {"ClientResult": "update payload_bytes", "BlobRef": "key sha256 size"},
    ),
    Disclosure(
        "the loss and other figures of each client's training",
        {"Label": "metrics", "metrics": "loss personal_loss reconstruction rate density usage"},
        when="unless the run has `privacy` or `secure_aggregation`",
        is_sent=lambda experiment: not (experiment.get("privacy") or experiment.get("secure_aggregation")),
    ),
    Disclosure(
        "each client's exact accuracies, also of models of its own, how many test images its rare classes have, how "
        "many have a near copy in training, and about how many patients or other groups its test images are of",
        {
            "ClientResult": "metrics baselines comparisons",
            "Paired": "before after variance cubes images models",
            "Baselines": "zero_shot alone joint personal variance",
            "metrics": "accuracy validation zero_shot examples tail tail_zero_shot tail_examples grouped_pairs "
            "copies_searched near_copies accuracy_without_copies",
        },
        when="unless `privacy.unit` is image or group, which also rules out all matrices and histograms",
        is_sent=lambda experiment: not keeps_scores(experiment),
    ),
    Disclosure(
        "confusion matrices, scores per class, balanced accuracies and histograms of the test images' scores; they "
        "show about how many images of each class a client has, also for training, and in a small set the score of "
        "each image",
        {
            "ClientResult": "predictions zero_shot_predictions personal_predictions class_changes",
            "Predictions": "cells auc images labels retrieval histograms grouped_pairs",
            "LabelCounts": "images taken right average_precision",
            "Retrieval": "image_to_text_1 image_to_text_5 text_to_image_1 text_to_image_5",
            "Histogram": "own others",
            "Baselines": "commonest",
        },
        when="with `evaluate.per_class`",
        is_sent=lambda e: e.get("evaluate", {}).get("per_class", True) and not keeps_scores(e),
    ),
    Disclosure(
        "for calibration and flags: how confident and how often right the model is on the validation and the test "
        "images, and histograms of their distances from the training images and, with `evaluate.error_rate`, of how "
        "clear the right and the wrong answers are",
        {
            "ClientResult": "doubt margins",
            "PooledDoubt": "validation test distances test_distances certifying",
            "Confidence": "images right sums",
            "Margins": "right wrong",
        },
        when="with `evaluate.per_class`, and never with `privacy` or a `min_count`",
        is_sent=lambda e: e.get("evaluate", {}).get("per_class", True) and not e.get("privacy"),
    ),
    Disclosure(
        "confusion matrices and histograms of the validation images, which show the numbers per class too",
        {"ClientResult": "validation_predictions"},
        when="with `evaluate.thresholds`, or an `evaluate.score` other than accuracy",
        is_sent=lambda experiment: _counts_validation(experiment) and not keeps_scores(experiment),
    ),
    Disclosure(
        "two linear models of one client's training and validation images, without mask or noise, for the coordinator "
        "and the other sites that send theirs; they can show which classes the client has, and whether an image was "
        "used",
        {"ClientResult": "own_model"},
        when="only with `share_own_model: true` in the site's policy, and never with `privacy` or `secure_aggregation`",
        is_sent=lambda experiment: not (experiment.get("privacy") or experiment.get("secure_aggregation")),
    ),
    Disclosure(
        "a random id and the size of each private state, and whether it was lost",
        {"ClientResult": "private", "Label": "private", "metrics": "private_lost"},
    ),
    Disclosure(
        "the number of its files, and digests of them, of its host's name and of its data settings under a secret "
        "key, by which its workers compare their data",
        {"Claim": "host config digests key_id files"},
    ),
    Disclosure(
        "how its workers run: their random names, version, device, backbone, load, times and numbers of encoded images",
        {
            "Manifest": "wire run task_id attempt worker results outputs encodes seconds device",
            "Description": "fingerprint flags",
            "ClientResult": "encodes",
            "Label": "encodes",
            "metrics": "queries alone_overdue per_class_withheld balanced_withheld comparisons_withheld "
            "no_shared_model",
        },
    ),
    Disclosure(
        "why a task failed, without paths or anything about the data",
        {
            "TaskFailure": "wire run task_id attempt code message unreadable refused pending",
            "ClientResult": "failed unreadable",
        },
    ),
)

POOL_ONLY = {
    "Description": "split stacks",
    "SplitRecord": "keys is_complete keeps_groups",
    "SplitChanges": "copied grouped",
}
"""Fields that only a simulation fills."""


def disclosures(experiment: ExperimentJson) -> list[Disclosure]:
    """What may leave a site in a run of this experiment."""
    return [item for item in DISCLOSURES if item.is_sent(experiment)]


def markdown_table() -> str:
    """The whole list, as docs/privacy.md has it."""
    rows = (f"| {item.what} | {item.when or 'always'} |" for item in DISCLOSURES)
    return "\n".join(["| leaves a site | when |", "|---|---|", *rows])
