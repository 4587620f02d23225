"""What a report says about each of several labels: its AUC, and what its threshold gives."""

from collections.abc import Collection, Iterator, Sequence
from math import isclose
from statistics import fmean

from quorate.infra.terminal.formatting import counted, listed, percent
from quorate.orchestrator.outcome._sentences import MOST_NAMED, Answer
from quorate.orchestrator.outcome.confidence_intervals import with_span
from quorate.orchestrator.outcome.untested import legend, marked
from quorate.reports.document import Row, Rows, Section
from quorate.schemas.objective import THRESHOLD
from quorate.schemas.report import Report
from quorate.schemas.scores._scored import ScoresOfClass
from quorate.schemas.scores.ranking import Ranking

CHANCE = 0.5
_FEW_CASES = 5
"""With fewer test images of a label, the report warns of its threshold."""
_WEAKEST = 2
"""Labels that the short report names."""

MEANING = (
    "The AUC is the chance that an image with the label gets a higher probability than one without it; guessing gives "
    "50 %. Sensitivity is the share of the images with the label that are above its threshold, and specificity the "
    "share of the others that are not. The 95 % intervals count a patient or another group once. Unknown labels count "
    "in no score."
)
CHOSEN = (
    " With evaluate.thresholds: auto, a threshold is the point of the ROC curve that is nearest to the ideal corner, "
    "unless evaluate.score names another aim. With cross-validation, each fold is tested at a threshold that was "
    "chosen on its neighbouring folds, by models that saw neither. The table shows the thresholds of the delivered "
    "model."
)


def section(ranking: Ranking | None, most: int, unlearned: Collection[str] = ()) -> Section:
    """Return it. most: rows. unlearned: labels whose scores say nothing about the model."""
    if not (ranking and (labels := ranking.labels)):
        return Section("labels", "Labels")
    note = MEANING + (CHOSEN if _has_chosen_thresholds(labels) else "")
    return Section("labels", "Labels", list(summary(labels, unlearned)), table(labels, most, unlearned), note=note)


def summary(labels: Sequence[ScoresOfClass], unlearned: Collection[str] = ()) -> Iterator[str]:
    """Yield one sentence on the thresholds, and one on the weakest labels, other than the unlearned ones."""
    pairs = [(c.sensitivity.value, c.specificity.value) for c in labels if c.sensitivity and c.specificity]
    if pairs:
        sensitivity, specificity = (percent(fmean(side)) for side in zip(*pairs, strict=True))
        at = "the labels' thresholds" if _has_chosen_thresholds(labels) else "a threshold of 50 %"
        yield Answer(f"at {at}: mean sensitivity {sensitivity}, specificity {specificity}")
    aucs = {c.name: c.auc.value for c in _weakest_first(labels) if c.auc and c.name not in unlearned}
    if len(set(aucs.values())) > 1:
        weakest = list(aucs)[: min(_WEAKEST, len(aucs) - 1)]
        yield Answer(f"lowest AUC of {len(aucs):,} labels: {listed([f'{n} {percent(aucs[n])}' for n in weakest])}")


def table(labels: Sequence[ScoresOfClass], most: int, unlearned: Collection[str] = ()) -> Rows:
    """Return a row for each label, the lowest AUC first. most: rows."""
    has_unknown = any(c.unknown for c in labels)

    def row(c: ScoresOfClass) -> Row:
        counts = (c.images, c.unknown) if has_unknown else (c.images,)
        auc, *rates = (with_span(score, digits=0) for score in (c.auc, c.sensitivity, c.specificity))
        return marked(c.name, unlearned), *(f"{count:,}" for count in counts), auc, percent(c.threshold, ""), *rates

    head = ("label", "images", *(["unknown"] if has_unknown else []), "AUC", "threshold", "sensitivity", "specificity")
    rows = [row(c) for c in _weakest_first(labels)[:most]]
    rows += [(f"{len(labels) - most:,} more", *[""] * (len(head) - 1))] if len(labels) > most else []
    title = "scores in % on the test images of all owners, the lowest AUC first"
    return Rows(title + legend((c.name for c in labels), unlearned), head, rows, by="label")


def failures(report: Report) -> Iterator[str]:
    """Yield the labels that the model never finds, that it may only guess, and that nobody could test."""
    unlearned = report.unlearned
    labels = [c for c in report.ranking.labels if c.name not in unlearned] if report.ranking else []
    if missed := _never_found(report, labels):
        yield f"the model never finds {_named(missed)}{_cure(report, labels)}"
    if guessed := [c.name for c in _weakest_first(labels) if c.auc and c.auc.low <= CHANCE]:
        yield f"the AUC is not clearly above chance for {_named(guessed)}"
    if untested := [c.name for c in labels if not c.images]:
        yield f"no test image is known to have {_named(untested)}"
    if untested := [c.name for c in labels if c.images and not c.auc]:
        yield f"no test image is known to lack {_named(untested)}"
    rare = [c.name for c in labels if c.auc and c.images < _FEW_CASES and c.name not in (*missed, *guessed)]
    if rare and _has_chosen_thresholds(labels):
        yield f"the threshold can be far off, because fewer than {_FEW_CASES} test images have {_named(rare)}"


def _never_found(report: Report, labels: Sequence[ScoresOfClass]) -> list[str]:
    """Where sites withhold what a threshold gives, the counts at one half say it for a label that keeps that one."""
    at_one_half = {c.name: c.recall for c in report.classes}
    unchosen = {c.name: at_one_half.get(c.name) for c in labels if not _has_chosen_thresholds([c])}
    return [c.name for c in labels if (c.sensitivity.value if c.sensitivity else unchosen.get(c.name)) == 0]


def _cure(report: Report, labels: Sequence[ScoresOfClass]) -> str:
    if _has_chosen_thresholds(labels):
        return ""
    can_choose = not (report.privacy or any(c.threshold for c in report.classes))
    return f"; try {'evaluate.thresholds: auto' if can_choose else 'class_weight: balanced'}"


def _has_chosen_thresholds(labels: Sequence[ScoresOfClass]) -> bool:
    return any(c.threshold is not None and not isclose(c.threshold, THRESHOLD) for c in labels)


def _weakest_first(labels: Sequence[ScoresOfClass]) -> list[ScoresOfClass]:
    """Those without an AUC come last."""
    return sorted(labels, key=lambda c: (c.auc is None, c.auc.value if c.auc else 0.0, c.name))


def _named(names: Sequence[str]) -> str:
    return f"{counted(len(names), 'label')}: {listed(names, MOST_NAMED)}"
