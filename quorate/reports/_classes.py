"""The section of a report that has the scores of each class."""

from collections.abc import Iterator, Sequence

from quorate.data.multimaps import lists_by_key
from quorate.infra.terminal.formatting import counted, listed, percent, plain, share
from quorate.orchestrator.outcome.confidence_intervals import with_span
from quorate.orchestrator.outcome.untested import legend, marked
from quorate.reports.attachments import Attachment
from quorate.reports.document import Point, Row, Rows, Section, percents
from quorate.schemas.report import Report
from quorate.schemas.scores._scored import Evaluation
from quorate.schemas.scores.class_scores import Cell, ClassScores, Scores, weakest_first

NOTE = (
    "Recall is the share of the images of a class that are recognised, with its 95 % interval. Precision is the share "
    "of the images taken for the class that are of it."
)
TAKEN_FOR = 3
"""Other classes that the table names for a class."""
_WEAKEST = 3
"""Classes that the first screen names."""


def point(report: Report, later: Attachment | None) -> Iterator[Point]:
    """Yield what the leading score has to beat, and the classes that the model finds least."""
    headline = later.evaluation.headline if later else report.headline
    if report.objective != "single_label" or headline.score is None:
        return
    tested = _tested(report, later)
    weakest = sorted((name for name in tested if tested[name][1] < 1), key=lambda name: tested[name][1])[:_WEAKEST]
    found = [f"{name} ({round(tested[name][0] * tested[name][1]):,} of {tested[name][0]:,})" for name in weakest]
    test = f"the images of {later.images!r}" if later else "the run's test"
    weak = [f"The model is right least often on {listed(found)}."] if found else []
    if sum(images for images, _ in tested.values()) == headline.images:
        name = max(tested, key=lambda name: tested[name][0])
        share = percent(1 / len(tested) if headline.is_balanced else tested[name][0] / headline.images)
        more = " ".join([*weak, f"These figures are of {test}."])
        yield Point("Classes:", f"Always answering the most common one ({name}) gives {share}.", more)
    else:
        unknown = f"For {test}, the score of always giving one answer is unknown, because counts per class are missing."
        yield Point("Classes:", "", " ".join([unknown, *weak]))


def _tested(report: Report, later: Attachment | None) -> dict[str, tuple[int, float]]:
    """The number of test images of each class in the leading test, and the share of them that the model finds."""
    if later and isinstance(later.evaluation, Evaluation):
        classes = (later.evaluation.unseen or later.evaluation.scores).classes
        return {c.name: (c.images, c.sensitivity.value) for c in classes if c.images and c.sensitivity}
    return {c.name: (c.images, c.recall) for c in report.classes if c.images and c.recall is not None}


def section(report: Report, most: int, *, is_whole: bool) -> Section:
    """Return it, the weakest classes first. most: rows of the open table. is_whole: with all classes and columns."""
    key = "classes"
    title = "Classes"
    tested = weakest_first(report.classes)
    if not tested or report.ranking or report.headline.unstated == "near_copies":
        return Section(key, title)
    head, rows, text = _cells(report, tested, is_whole=is_whole)
    which = "the weakest first" if len(rows) <= most else f"the weakest {most} of {len(rows):,}"
    images = sum(c.images for c in tested)
    is_part = report.objective == "single_label" and images < report.headline.images
    scope = f"{images:,} of the test images" if is_part else "the test images of all owners"
    caption = f"scores in % on {scope}, {which}{legend((c.name for c in tested), report.unlearned)}"
    others = Rows(counted(len(rows) - most, "more class"), head, rows[most:], by="class", text=text)
    details = [others] if is_whole and others.rows else []
    table = Rows(caption, head, rows[:most], by="class", text=text)
    return Section(key, title, list(_sentences(report, most)), table, details, NOTE + _on_auc(report.scores))


def _cells(report: Report, tested: Sequence[ClassScores], *, is_whole: bool) -> tuple[Row, list[Row], list[int]]:
    """The head, the rows, and the places of the columns of text."""
    mistaken = taken_for(report.classes, report.confusion)

    def row(c: ClassScores) -> Row:
        cells = [marked(c.name, report.unlearned), f"{c.images:,}", percent(c.zero_shot, "")]
        cells += [with_span(c.recall_interval, digits=0), *percents(c.precision, c.f1, c.auc)]
        last = mistaken.get(c.name, "") if report.confusion else percent(c.average_precision, "")
        return [*cells, last] if is_whole else cells

    head = ["class", "images", "zero-shot", "recall", "precision", "F1", "AUC"]
    if is_whole:
        head.append("taken for" if report.confusion else "average precision")
    return head, [row(c) for c in tested], [len(head) - 1] if is_whole and report.confusion else []


def _sentences(report: Report, most: int) -> Iterator[str]:
    scores = report.scores
    means = f"recall {percent(scores.recall)}, precision {percent(scores.precision)}, macro F1 {percent(scores.f1)}"
    yield f"over classes: {means}" + ("" if scores.auc is None else f", AUC {percent(scores.auc)}")
    chosen = [(c.name, c.threshold) for c in sorted(report.classes, key=lambda c: c.images) if c.threshold]
    for name, at in chosen[:most]:
        found = f"recall {percent(at.recall)}, precision {percent(at.precision)}"
        yield f"above its threshold of {share(at.probability)}, {name} has: {found}"


def _on_auc(scores: Scores) -> str:
    if scores.auc is None:
        return ""
    if scores.auc_error is None:
        return " AUC compares images of the same owner only."
    error = round(100 * scores.auc_error, 2)
    return f" AUC comes from histograms; its mean is off by at most {error:.2f} points." if error else ""


def taken_for(classes: Sequence[ClassScores], cells: Sequence[Cell]) -> dict[str, str]:
    """For the name of each class, the others that its images are most often taken for, with shares of its images."""
    wrong = lists_by_key((true, (count, predicted)) for true, predicted, count in cells if true != predicted)
    return {
        classes[t].name: ", ".join(
            f"{plain(classes[p].name)} {percent(n / classes[t].images)}"
            for n, p in sorted(found, key=lambda error: (-error[0], error[1]))[:TAKEN_FOR]
        )
        for t, found in wrong.items()
    }
