"""The list of everything that leaves a site. Model cards, `quorate check` and docs/reference/disclosure.md show it.

A site enforces the same list: its gate keeps only those fields of a message that the run and the policy allow here.
The level `noise` has a list of its own, `AT_NOISE`, so a new field stays at such a site unless it is added there.
tests/runs/test_disclosure.py fails if a message has a field or a metric that is not listed.
"""

from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum
from typing import Any

from quorate.schemas.listed_parts import KEYED, Listed, listed, listed_part
from quorate.schemas.messages import ClientResult
from quorate.schemas.policy import Policy
from quorate.schemas.presets import has_narrow_preset
from quorate.schemas.privacy import keeps_scores
from quorate.schemas.scores.retrieval import LONG_CAPTIONS
from quorate.schemas.zero_shot_share import ACCURACIES

ExperimentJson = Mapping[str, Any]
"""An experiment as a journal has it, which may lack keys that are off."""


class Kind(StrEnum):
    """The few words with which a first screen covers all that leaves."""

    NAMES = "names and image counts"
    CONFIRMED = "the names in its site.yaml"
    NOISY_UPDATES = "noisy updates"
    UPDATES = "updates"
    FOLDS = "sums that include test images"
    OWN_MODEL = "an unprotected model of its images"
    SCORES = "scores"
    NOISY = "noisy scores"
    PER_CLASS = "figures per class"
    HISTOGRAMS = "histograms that can show one image's score"
    DIGESTS = "keyed digests of its data"
    STATE = "the state of its policy and workers"


@dataclass(frozen=True)
class Disclosure:
    """One piece of information that leaves a site.

    fields: those that carry it, separated by spaces, by the name of their class or under one of KEYED.
    when: in words, if not always. is_sent: whether an experiment may ask for it. is_allowed: whether a policy agrees.
    with_captions: `what` for a run on captions, if that differs; empty if such a run computes none of it.
    kind: what a first screen calls it.
    """

    what: str
    fields: Mapping[str, str]
    when: str = ""
    is_sent: Callable[[ExperimentJson], object] = lambda _: True
    is_allowed: Callable[[Policy], bool] = lambda _: True
    with_captions: str | None = None
    kind: Kind | None = None

    def __str__(self) -> str:
        return f"{self.what} ({self.when})" if self.when else self.what


def _counts_validation(experiment: ExperimentJson) -> bool:
    evaluate = experiment.get("evaluate", {})
    return bool(evaluate.get("thresholds") is True or evaluate.get("score", "accuracy") != "accuracy")


def _chooses_thresholds(experiment: ExperimentJson) -> bool:
    return bool(experiment.get("evaluate", {}).get("thresholds") == "auto")


def _has_labels(experiment: ExperimentJson) -> bool:
    return experiment.get("objective") == "multi_label"


def _has_captions(experiment: ExperimentJson) -> bool:
    return experiment.get("objective") == "captions" or "also_captions" in experiment


def _sends_moments(experiment: ExperimentJson) -> bool:
    is_narrow = has_narrow_preset(experiment.get("method", {}).get("params", {}))
    return bool(is_narrow or experiment.get("model", {}).get("standardise")) and not experiment.get("privacy")


def _has_visitors(experiment: ExperimentJson) -> bool:
    model = experiment.get("model", {})
    return bool(model.get("zero_shot_for_visitors") or (model.get("inner_blocks") and not model.get("standardise")))


def _is_unprotected(experiment: ExperimentJson) -> bool:
    return not (experiment.get("privacy") or experiment.get("secure_aggregation"))


def _has_folds(experiment: ExperimentJson) -> bool:
    return bool(experiment.get("use_all_labels") and not experiment.get("privacy"))


def _sends_scores(experiment: ExperimentJson) -> bool:
    return not keeps_scores(experiment)


def _sends_per_class(experiment: ExperimentJson) -> bool:
    return bool(experiment.get("evaluate", {}).get("per_class", True)) and _sends_scores(experiment)


_WITH_SCORES = "unless `privacy.unit` is image or group"

TRAINING = Disclosure(
    "the loss and other figures of each owner's training",
    {"metrics": "loss personal_loss reconstruction rate density usage validation queries"},
    kind=Kind.SCORES,
    when="unless the run has `privacy` or `secure_aggregation`",
    is_sent=_is_unprotected,
)
PRIVATE_STATE = Disclosure(
    "a random id of each private state, and whether it was lost or used",
    {"ClientResult": "private metrics", "Label": "private metrics", "metrics": "private_lost replaces_share"},
    kind=Kind.STATE,
)
COMPARISONS = Disclosure(
    "how the model compares with an owner's own, those of others, an earlier one and a frozen probe",
    {
        "ClientResult": "baselines comparisons",
        "comparisons": "own_images other_owners personal earlier recall_earlier probe",
        "Paired": "before after variance cubes images models",
        "Baselines": "zero_shot alone joint personal variance",
    },
    kind=Kind.SCORES,
    when=_WITH_SCORES,
    is_sent=_sends_scores,
)
RARE = Disclosure(
    "how many test images its rare classes have, and their accuracy",
    {"metrics": "tail tail_zero_shot tail_examples"},
    kind=Kind.PER_CLASS,
    with_captions="",
    when=_WITH_SCORES,
    is_sent=_sends_scores,
    is_allowed=lambda policy: policy.per_class,
)
NEAR_COPIES = Disclosure(
    "how many test images have a near-duplicate in training",
    {"metrics": "copies_searched near_copies"},
    kind=Kind.SCORES,
    when=_WITH_SCORES,
    is_sent=_sends_scores,
)
MATRICES = Disclosure(
    "confusion matrices, scores per class, and so how many images of each class an owner has: exactly if folds test "
    "all images, and otherwise exactly for the test and roughly for training",
    {
        "ClientResult": "predictions zero_shot_predictions personal_predictions",
        "Predictions": "cells auc images labels retrieval grouped_pairs",
        "LabelCounts": "images taken right average_precision unknown",
        "Retrieval": "image_to_text_1 image_to_text_5 text_to_image_1 text_to_image_5",
        "Baselines": "commonest",
    },
    kind=Kind.PER_CLASS,
    with_captions="recalls with the captions of each image averaged",
    when="with `evaluate.per_class`",
    is_sent=_sends_per_class,
    is_allowed=lambda policy: policy.per_class,
)
RANKING = Disclosure(
    "each owner's mean AUC over its labels, and how it compares with those of other models",
    {
        "metrics": "auc auc_variance zero_shot_auc",
        "comparisons": "auc_own_images auc_other_owners auc_personal auc_earlier",
    },
    kind=Kind.SCORES,
    when="with multi-label data and `evaluate.per_class`",
    is_sent=lambda experiment: _has_labels(experiment) and _sends_per_class(experiment),
    is_allowed=lambda policy: policy.per_class,
)
RECALLS = Disclosure(
    "each owner's recalls of images and captions with their variances, and those of zero-shot and of its own model",
    {
        "ClientResult": "recalls",
        "ReportedRecalls": "images joint variances zero_shot alone",
        "metrics": "validation_recall",
    },
    kind=Kind.SCORES,
    when=f"with captions, {_WITH_SCORES}",
    is_sent=lambda experiment: _has_captions(experiment) and _sends_scores(experiment),
)
CUT_CAPTIONS = Disclosure(
    "how many captions are too long for the text encoder, and how many images have one",
    {"metrics": " ".join(LONG_CAPTIONS)},
    kind=Kind.NAMES,
    when="with captions, and never with `privacy`",
    is_sent=lambda experiment: _has_captions(experiment) and not experiment.get("privacy"),
)
DOUBT = Disclosure(
    "for calibration and flags: how confident and how often right the model is on the validation and the test "
    "images, how many patients or other groups these are of, and histograms of their distances from the training "
    "images and, with `evaluate.error_rate`, of how clear the right and the wrong answers are",
    {
        "ClientResult": "doubt margins",
        "PooledDoubt": "validation folds test distances test_distances certifying repeats",
        "Confidence": "images right sums grouped_pairs",
        "Margins": "right wrong",
    },
    kind=Kind.HISTOGRAMS,
    with_captions="",
    when="with `evaluate.per_class`, and never with `privacy` or a `min_count`",
    is_sent=lambda experiment: _sends_per_class(experiment) and not experiment.get("privacy"),
    is_allowed=lambda policy: policy.allows_all_counts,
)
VISITOR_COUNTS = Disclosure(
    "how many test and validation images each class has, and how many the main model and that for new owners find",
    {"ClientResult": "visitors", "MixCounts": "images grouped_pairs main mixed"},
    kind=Kind.PER_CLASS,
    with_captions="",
    when="with a model for new owners and `evaluate.per_class`, and never with `privacy` or a `min_count`",
    is_sent=lambda experiment: _has_visitors(experiment) and DOUBT.is_sent(experiment),
    is_allowed=DOUBT.is_allowed,
)
NOISY_COUNTS = Disclosure(
    "noisy counts of the last model's and zero-shot's right and wrong answers, which epsilon covers",
    {"ClientResult": "noisy_counts", "NoisyCounts": "outcomes classes noise is_balanced"},
    kind=Kind.NOISY,
    when="with `evaluate.noisy_scores`, except of a personal model without noise; "
    "per class unless the policy has `per_class: false` or a `min_count`",
    is_sent=lambda experiment: experiment.get("evaluate", {}).get("noisy_scores"),
)
ENCODED = Disclosure(
    "how many images its workers have encoded, and how many are left",
    {"Manifest": "encodes", "ClientResult": "encodes", "Label": "encodes"},
    kind=Kind.STATE,
    when="only at the level `none`",
    is_allowed=lambda policy: policy.level == "none",
)
MACHINE = Disclosure(
    "digests of its host's name and of the section `data` of site.yaml under a secret key",
    {"Claim": "host config key_id"},
    kind=Kind.STATE,
)

AT_NOISE = (
    Disclosure(
        "the name of the site, and the classes and held-out domains that its site.yaml lists",
        {"Description": "site clients held_out classes", "Split": "uncounted", "ClientResult": "client"},
        kind=Kind.CONFIRMED,
        with_captions="the name of the site, and the held-out domains that its site.yaml lists",
    ),
    Disclosure(
        "updates with noise, and as their weight 1 or a noisy count; epsilon covers both",
        {"ClientResult": "update weight payload_bytes", "Label": "client weight", "BlobRef": "key sha256 size"},
        kind=Kind.NOISY_UPDATES,
    ),
    NOISY_COUNTS,
    PRIVATE_STATE,
    Disclosure(
        "its level and the rest of its policy, the epsilon left, and whether it is enrolled; a refusal of "
        "`privacy.unit` shows whether its data name any patients",
        {"Description": "level trial_seeds same_members", "SealedSeed": "client task_id sealed"},
        kind=Kind.STATE,
    ),
    MACHINE,
    Disclosure(
        "how its workers run: their random names, version, protocol, device, backbone, load and times, and the kind "
        "of work that they are busy with",
        {
            "Manifest": "run task_id attempt worker results outputs encodes_on seconds device early",
            "Description": "fingerprint",
            "Activity": "work active_s",
        },
        kind=Kind.STATE,
    ),
    Disclosure(
        "why it refuses a task, or why its machine has failed at one",
        {"TaskFailure": "wire run task_id attempt code cause message refused pending"},
        kind=Kind.STATE,
    ),
)
"""All that leaves at the level `noise`. Only the updates and the noisy counts may depend on the images."""

DISCLOSURES = (
    Disclosure(
        "the names of the site, its owners and its classes, and the numbers of images and of unreadable files",
        {
            "Description": "site clients held_out classes skipped",
            "Split": "train val test",
            "ClientResult": "client weight",
            "Label": "client weight",
        },
        kind=Kind.NAMES,
        with_captions="the names of the site and its owners, and the numbers of images and of unreadable files",
    ),
    Disclosure(
        "how many images a model chose for labelling, and how many were drawn at random",
        {"Split": "chosen drawn earlier"},
        kind=Kind.NAMES,
        when="with a table of `quorate label`",
        with_captions="",
    ),
    Disclosure(
        "which labels each owner records",
        {"Description": "recorded"},
        kind=Kind.NAMES,
        when="with multi-label data",
        is_sent=_has_labels,
    ),
    Disclosure(
        "the names of its domains",
        {"Description": "domains"},
        kind=Kind.NAMES,
        when="held-out ones; others only with partition `by_domain` or `share_domains: true` in site.yaml",
    ),
    Disclosure(
        "how many images are new or left out of the test, and whether the earlier split is on record",
        {"Description": "split_changes", "SplitChanges": "new not_tested is_complete"},
        kind=Kind.NAMES,
        when="with `start_from`, or if the test leaves out images",
    ),
    Disclosure(
        "how many tested images a review has changed or left out",
        {"Description": "review", "ReviewCounts": "tested changed left_out uncounted"},
        kind=Kind.NAMES,
        when="never with `privacy`, a `min_count` or `per_class: false`",
        is_sent=lambda experiment: not experiment.get("privacy"),
        is_allowed=lambda policy: policy.allows_all_counts,
    ),
    Disclosure(
        "which classes lack test or training images, and why an owner has no test image",
        {"Description": "gaps", "Gaps": "owners without_test without_training chosen"},
        kind=Kind.PER_CLASS,
        with_captions="why an owner has no test image",
        when="with `evaluate.per_class`, and never with `privacy` or a `min_count`",
        is_sent=DOUBT.is_sent,
        is_allowed=DOUBT.is_allowed,
    ),
    Disclosure(
        "which classes are in only one fold, if there are folds, and its number",
        {"Gaps": "one_fold"},
        kind=Kind.PER_CLASS,
        with_captions="",
        when="with `evaluate.per_class`, and never with `secure_aggregation`, `privacy` or a `min_count`",
        is_sent=lambda experiment: _is_unprotected(experiment) and DOUBT.is_sent(experiment),
        is_allowed=DOUBT.is_allowed,
    ),
    Disclosure(
        "the new names of renamed, merged or split classes",
        {"SplitChanges": "relabelled"},
        kind=Kind.NAMES,
        with_captions="",
        when="with `start_from`, and never with `privacy`, a `min_count` or `per_class: false`",
        is_sent=lambda experiment: experiment.get("start_from") and not experiment.get("privacy"),
        is_allowed=lambda policy: policy.allows_all_counts,
    ),
    Disclosure(
        "updates, which the method computes from the images and their labels",
        {"ClientResult": "update payload_bytes", "BlobRef": "key sha256 size"},
        kind=Kind.UPDATES,
        with_captions="updates, which the method computes from the images and their captions",
    ),
    Disclosure(
        "in these updates, the mean and the deviation of each owner's features",
        {},
        kind=Kind.UPDATES,
        when="with `model.standardise` or FedCLIP's preset `narrow`, and never with `privacy` or the policy "
        "`inner_blocks: false`",
        is_sent=_sends_moments,
        is_allowed=lambda policy: policy.inner_blocks,
    ),
    Disclosure(
        "sums for each fifth of the images, test images included, how many images and folds these are, and how many "
        "of the images a model chose for labelling",
        {"Split": "cross_validated unscored"},
        kind=Kind.FOLDS,
        when="with `use_all_labels`, and never with `privacy`, a `min_count` or `cross_validation: false`",
        is_sent=_has_folds,
        is_allowed=lambda policy: policy.allows_folds,
    ),
    Disclosure(
        "with method cca, sums of the training and of the validation images with their captions, and its scores",
        {},
        kind=Kind.UPDATES,
        when="with captions, and never with `privacy` or `cross_validation: false`",
        is_sent=CUT_CAPTIONS.is_sent,
        is_allowed=lambda policy: policy.cross_validation,
    ),
    TRAINING,
    Disclosure(
        "each owner's exact accuracies, and about how many patients or other groups its test images are of",
        {"metrics": f"{' '.join(ACCURACIES)} validation validation_examples zero_shot examples grouped_pairs"},
        kind=Kind.SCORES,
        when=f"{_WITH_SCORES}, which also rules out all matrices and histograms",
        is_sent=_sends_scores,
    ),
    NOISY_COUNTS,
    COMPARISONS,
    RARE,
    NEAR_COPIES,
    MATRICES,
    RANKING,
    Disclosure(
        "each owner's mean AUC on its validation images, which picks the best version",
        {"metrics": "validation_auc"},
        kind=Kind.SCORES,
        when="with multi-label data and `evaluate.per_class`, and never with a `min_count`",
        is_sent=RANKING.is_sent,
        is_allowed=lambda policy: policy.allows_all_counts,
    ),
    RECALLS,
    CUT_CAPTIONS,
    Disclosure(
        "balanced accuracies, changes per class, and histograms of scores, which in a small set show each test image's",
        {
            "ClientResult": "class_changes",
            "comparisons": "equal_classes",
            "Predictions": "histograms other_pairs",
            "Histogram": "own others",
        },
        kind=Kind.HISTOGRAMS,
        with_captions="",
        when="with `evaluate.per_class`, and never with a `min_count`",
        is_sent=_sends_per_class,
        is_allowed=lambda policy: policy.allows_all_counts,
    ),
    DOUBT,
    VISITOR_COUNTS,
    Disclosure(
        "confusion matrices and histograms of the validation images, which show the numbers per class too",
        {"ClientResult": "validation_predictions"},
        kind=Kind.HISTOGRAMS,
        when="with `evaluate.thresholds: true`, or an `evaluate.score` other than accuracy",
        is_sent=lambda experiment: _counts_validation(experiment) and _sends_scores(experiment),
        is_allowed=lambda policy: policy.allows_all_counts,
    ),
    Disclosure(
        "histograms of the scores of the validation images and of each fold, which show the numbers per label too; "
        "with `secure_aggregation`, those of a label that is in only some folds are added up",
        {"ClientResult": "thresholds", "ThresholdTest": "validation test"},
        kind=Kind.HISTOGRAMS,
        when="with `evaluate.thresholds: auto`, and never with a `min_count`",
        is_sent=lambda experiment: _chooses_thresholds(experiment) and _sends_scores(experiment),
        is_allowed=lambda policy: policy.allows_all_counts,
    ),
    Disclosure(
        "two linear models of one owner's training and validation images, without mask or noise, for the coordinator "
        "and the other sites that send theirs; they can show which classes the owner has, and whether an image was "
        "used",
        {"ClientResult": "own_model"},
        kind=Kind.OWN_MODEL,
        with_captions="",
        when="only with `share_own_model: true` in the site's policy, and never with `privacy` or `secure_aggregation`",
        is_sent=_is_unprotected,
        is_allowed=lambda policy: policy.share_own_model,
    ),
    Disclosure(
        "the updates of round 1 twice, if the training starts anew",
        {},
        kind=Kind.UPDATES,
        when="with `rounds.restart`, and never with `privacy` or `secure_aggregation`",
        is_sent=lambda experiment: experiment.get("rounds", {}).get("restart") and _is_unprotected(experiment),
    ),
    PRIVATE_STATE,
    Disclosure(
        "its level and the rest of its policy, the epsilon left, and whether it is enrolled",
        {"Description": "level trial_seeds same_members", "SealedSeed": "client task_id sealed"},
        kind=Kind.STATE,
    ),
    Disclosure(
        "the number of its files, and digests of them under a secret key, by which its workers compare their data",
        {"Claim": "digests files"},
        kind=Kind.DIGESTS,
        when="only at the level `none`",
        is_allowed=lambda policy: policy.level == "none",
    ),
    MACHINE,
    Disclosure(
        "how its workers run: their random names, version, protocol, device, backbone, load and times",
        {
            "Manifest": "run task_id attempt worker results outputs encodes_on seconds device early",
            "Description": "fingerprint",
            "ClientResult": "steps training_s",
            "metrics": "queries alone_overdue per_class_withheld balanced_withheld comparisons_withheld "
            "auc_withheld thresholds_withheld no_shared_model",
        },
        kind=Kind.STATE,
    ),
    ENCODED,
    Disclosure(
        "what a worker is busy with, such as reading features, what percentage of that is done, and the time left",
        {"Activity": "work percent left_s"},
        kind=Kind.STATE,
    ),
    Disclosure(
        "why a task failed, without paths or anything about the data",
        {
            "TaskFailure": "wire run task_id attempt code cause message unreadable refused pending",
            "ClientResult": "failed unreadable",
        },
        kind=Kind.STATE,
    ),
)
"""What leaves at the lower levels."""

POOL_ONLY = {
    "ClientResult": "pooled_recalls exchanges",
    "Contradiction": "classes fewer more zero_shot_agrees_with",
    "Description": "split client_classes",
    "SplitRecord": "keys is_complete keeps_groups had_folds folds labels seen copies central_test pictures",
    "SplitChanges": "copied grouped shared",
}
"""Fields that only a simulation fills."""

WITHOUT_SCORES = {"ClientResult": "client private failed unreadable", "BlobRef": "key sha256 size"}
"""All that a site says of an evaluation with privacy per image or group, apart from NOISY_COUNTS."""

MOST_REVEALING: ExperimentJson = {
    "objective": "multi_label",
    "also_captions": True,  # no real run has two objectives
    "also_masks": True,  # or is both masked and unmasked
    "start_from": True,
    "method": {"params": {"preset": "narrow"}},
    "model": {"inner_blocks": True},
    "use_all_labels": True,
    "rounds": {"restart": True},
    "evaluate": {"score": "auc", "thresholds": "auto", "noisy_scores": True},
}
"""An experiment that asks for everything."""


def disclosures(experiment: ExperimentJson, policy: Policy | None = None) -> list[Disclosure]:
    """What may leave in a run of this experiment: a site with this policy, or else any site."""
    rows = AT_NOISE if policy and policy.level == "noise" else DISCLOSURES
    return [item for item in rows if item.is_sent(experiment) and (policy is None or item.is_allowed(policy))]


def in_words(experiment: ExperimentJson, policy: Policy | None = None) -> list[str]:
    """The same in the terms of the run's objective."""
    return list(map(str, _of_objective(experiment, policy)))


def kinds(experiment: ExperimentJson, policy: Policy | None) -> list[Kind]:
    """The same in a few words."""
    sent = {row.kind for row in _of_objective(experiment, policy)}
    if experiment.get("objective") == "captions":  # they have no classes, and these rows then hold plain scores
        sent = {Kind.SCORES if kind is Kind.PER_CLASS else kind for kind in sent}
    return [kind for kind in Kind if kind in sent]


def _of_objective(experiment: ExperimentJson, policy: Policy | None) -> list[Disclosure]:
    rows = disclosures(experiment, policy)
    if experiment.get("objective") == "captions":
        return [replace(row, what=row.with_captions or row.what) for row in rows if row.with_captions != ""]
    return rows


def listed_for_training(experiment: ExperimentJson, policy: Policy | None, of_method: Iterable[str]) -> Listed:
    """What may leave of a training, in the label of an update and in the answer.

    Its metrics are those of TRAINING and PRIVATE_STATE. of_method: the names in the method's `Update.metrics`. They
    count as part of TRAINING if the method is from outside Quorate, because this list cannot know them.
    """
    rows = disclosures(experiment, policy)
    fields = {(kind, name) for kind, name in listed(row.fields for row in rows) if kind not in KEYED}
    metrics = listed(row.fields for row in rows if row in (TRAINING, PRIVATE_STATE))
    free = of_method if TRAINING in rows and _has_outside_method(experiment) else ()
    return {*fields, *metrics, *(("metrics", name) for name in free)}


def _has_outside_method(experiment: ExperimentJson) -> bool:
    name: str = experiment.get("method", {}).get("name", "")
    return ":" in name and not name.startswith("quorate.")


def without_scores(result: ClientResult) -> ClientResult:
    """The part of an evaluation that WITHOUT_SCORES and NOISY_COUNTS list."""
    return listed_part(result, listed([WITHOUT_SCORES, NOISY_COUNTS.fields]))


def markdown_table(items: Iterable[Disclosure] = DISCLOSURES) -> str:
    """A whole list, as docs/reference/disclosure.md has it."""
    rows = (f"| {item.what} | {item.when or 'always'} |" for item in items)
    return "\n".join(["| leaves a site | when |", "|---|---|", *rows])
