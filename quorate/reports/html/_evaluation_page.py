"""Renders an evaluation as one HTML page that needs no script, no network and no other file."""

from functools import partial
from pathlib import Path

from markupsafe import Markup
from matplotlib.axes import Axes

from quorate.reports import evaluation_document, retrieval_evaluation
from quorate.reports.evaluation_document import Typed
from quorate.reports.html.confusion import matrix
from quorate.reports.html.drawing import GREY, HALF, PALETTE, is_informative, svg
from quorate.reports.html.pictures import _thumbnail_or_none
from quorate.reports.html.templates import template
from quorate.schemas.scores._scored import Evaluation
from quorate.schemas.scores.class_scores import ClassScores
from quorate.schemas.scores.retrieval_evaluation import RetrievalEvaluation

MISTAKES = 24
"""Pictures on the page."""


def render(evaluation: Evaluation) -> str:
    """The page, with thumbnails of the worst mistakes."""
    classes = [ClassScores(name=c.name, images=c.images) for c in evaluation.scores.classes]
    plot = svg("reliability_diagram", partial(_draw_reliability, evaluation), HALF, 3.7)
    return template(
        "evaluation.html"
    ).render(
        evaluation=evaluation,
        document=evaluation_document.of_evaluation(evaluation, Typed()),
        matrix=matrix(classes, evaluation.confusion),
        reliability=Markup(plot),  # safe: it has no text of users
        mistakes=[(m, Path(m.image), _thumbnail_or_none(Path(m.image))) for m in evaluation.mistakes[:MISTAKES]],
    )


def render_retrieval(evaluation: RetrievalEvaluation) -> str:
    """The page for images with captions."""
    document = retrieval_evaluation.of_evaluation(evaluation, Typed())
    return template("evaluation.html").render(evaluation=evaluation, document=document)


def _draw_reliability(evaluation: Evaluation, axes: Axes) -> None:
    axes.plot([0, 100], [0, 100], color=GREY, lw=1, ls="--")
    for b in evaluation.calibration.bins:
        x, y, has_interval = 100 * b.probability, 100 * b.right.value, is_informative(b.right.low, b.right.high)
        if has_interval:
            axes.vlines(x, 100 * b.right.low, 100 * b.right.high, color=PALETTE[5])
        axes.plot(x, y, "o", color=PALETTE[0], mfc=PALETTE[0] if has_interval else "white", clip_on=False)
        side = 1 if x < 10 else -1
        axes.annotate(
            f"{b.answers:,}", (x, y), (5 * side, 3), textcoords="offset points", ha="left" if side > 0 else "right"
        )
    happened = "images that have the label" if evaluation.objective == "multi_label" else "answers that are right"
    axes.set(xlim=(0, 102), ylim=(0, 104), xlabel="probability that the model gives, %", ylabel=f"{happened}, %")
