"""Names the classes that a model hardly finds, and those with too few test images to tell."""

from collections.abc import Iterator

from quorate.infra.terminal.formatting import counted, listed
from quorate.schemas.report import Report
from quorate.schemas.scores.class_scores import ClassScores
from quorate.schemas.scores.intervals import effective_size
from quorate.schemas.scores.noisy import RARELY
from quorate.schemas.scores.overall import FEWEST_OF_CLASS

MOST_NAMED = 4


def of_joint_model(report: Report) -> Iterator[str]:
    """Yield the sentences on the run's main model."""
    model = "the joint model" if report.benefit and report.benefit.mean.personal is not None else "the model"
    unlearned = report.unlearned
    tested = [c for c in report.classes if c.images and c.name not in unlearned]
    if missed := [c.name for c in tested if is_weak(c) and not c.recall]:
        yield f"{model} never finds {counted(len(missed), 'class')}: {listed(missed, MOST_NAMED)}"
    if weak := [_with_counts(c) for c in tested if is_weak(c) and c.recall]:
        yield f"{model} rarely finds {listed(weak, MOST_NAMED)}"
    if unclear := [_with_counts(c) for c in tested if (c.recall or 0) < RARELY and not is_weak(c)]:
        what = "patients or groups" if any(c.grouped_pairs for c in tested) else "images"
        yield f"too few test {what} to tell whether {model} finds {listed(unclear, MOST_NAMED)}"


def of_personal_models(report: Report) -> Iterator[str]:
    """Yield the sentences on all personal models together, and on single ones."""
    if report.benefit is None:
        return
    unclear = report.unlearned | too_rare(report)
    if missed := [name for name in report.benefit.never_found if name not in unclear]:
        what = counted(len(missed), "label" if report.ranking else "class")
        at = " at their threshold of 50 %" if report.ranking else ""
        yield f"personal models never find {what}{at}: {listed(missed, MOST_NAMED)}"
    found_jointly = {c.name for c in report.classes if c.recall}
    if doubtful := [name for name in report.benefit.never_found if name in unclear & found_jointly]:
        yield f"too few test images to tell whether the personal models find {listed(doubtful, MOST_NAMED)}"
    if lost := [f"{name} at {owner}" for owner, names in report.benefit.lost.items() for name in names]:
        yield f"a personal model finds far fewer images than the joint model: {listed(lost, MOST_NAMED)}"


def is_weak(scores: ClassScores) -> bool:
    """Whether the class is rarely found, and its whole interval is below one half."""
    recall = scores.recall_interval
    return recall is not None and recall.value < RARELY and recall.high < 1 / 2


def too_rare(report: Report) -> set[str]:
    """Return the classes with too few test images for a warning."""
    return {c.name for c in report.classes if effective_size(c.images, c.grouped_pairs) < FEWEST_OF_CLASS}


def _with_counts(scores: ClassScores) -> str:
    return f"{scores.name} ({round((scores.recall or 0) * scores.images):,} of {scores.images:,})"
