"""The sections of a model card that compare the model with each owner alone, and with its version 0."""

from collections.abc import Iterable, Iterator, Sequence

from quorate.orchestrator.export._markdown import code, table, text
from quorate.orchestrator.reports import _tables, summary, verdict
from quorate.schemas.evaluations import Evaluations
from quorate.schemas.events import ContinuedEvent, first
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event

ROWS = 50
"""The most owners or classes in a table."""


def sections(report: Report, events: Sequence[Event], evaluations: Evaluations, version: int) -> Iterator[str]:
    """The paragraphs for the exported version, which need not be that of the report."""
    report = report.model_copy(update=summary.scores_at(evaluations, version))
    if questions := _tables.questions(report):
        yield "## Did joining help?"
        yield _list(verdict._joining(report))
        if report.benefit:
            yield from _table(questions)
            yield _tables.MEANING
    if (earlier := first(events, ContinuedEvent).run) or report.change:
        yield "## The earlier model"
        run = f"run {code(earlier)}" if earlier else "an earlier run"
        yield f"This run started from {run}. So this model has also learned from the images of that run."
        yield from filter(None, [_list(verdict._change(report))])
        for rows in _tables.change(report, ROWS):
            yield from _table(rows)


def _list(sentences: Iterable[str]) -> str:
    return "\n".join(f"- {text(sentence)}" for sentence in sentences)


def _table(rows: _tables.Rows) -> Iterator[str]:
    if rows.title:
        yield f"{rows.title.capitalize()}:"
    yield table(rows.head, ([text(cell.strip()) for cell in row] for row in rows.all))
