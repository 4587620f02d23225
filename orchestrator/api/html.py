"""Tables for notebooks. Names and reasons come from workers, so every text is escaped."""

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import Any

from quorate.orchestrator.formatting import percent, plain
from quorate.orchestrator.reports import _sections
from quorate.orchestrator.reports.absences import not_counting
from quorate.schemas.report import Report

MOST = 40
"""Rows that are shown."""

SHARES = ("accuracy", "zero_shot", "worst", "held_out", "gain", "alone", "personal", "margin")
"""Columns that are percentages."""

COMPARED = ("alone", "personal", "gain", "margin")
"""The columns of `Result.clients` that compare the federation with an owner alone."""

_HEADINGS = {"client": "owner"}


def paragraph(text: str) -> str:
    """A line of text."""
    return f"<p>{escape(plain(text))}</p>"


def table(rows: Sequence[Mapping[str, Any]], columns: Iterable[str]) -> str:
    """Some columns of the rows. Shares are shown in %."""
    names = list(columns)
    cells = ([_cell(name, row.get(name)) for name in names] for row in rows[:MOST])
    more = paragraph(f"and {len(rows) - MOST} more") if len(rows) > MOST else ""
    return _of_cells((_HEADINGS.get(name, name.replace("_", "-")) for name in names), cells) + more


def _verdict(report: Report) -> str:
    """The warnings of a run, and the sections of its report without their long tables."""
    parts = [paragraph(line) for line in _sections.warnings(report, MOST)]
    for section in _sections.sections(report):
        if rows := section.table:
            parts += [paragraph(rows.title)] if rows.title else []
            parts.append(_of_cells(rows.head, rows.all))
        parts += map(paragraph, section.sentences)
    return "".join(parts)


def _of_cells(head: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    names = "".join(f"<th>{escape(name)}</th>" for name in head)
    lines = ("".join(f"<td>{escape(plain(cell))}</td>" for cell in row) for row in rows)
    body = "".join(f"<tr>{line}</tr>" for line in lines)
    return f"<table><thead><tr>{names}</tr></thead><tbody>{body}</tbody></table>"


def _cell(name: str, value: Any) -> str:
    return percent(value) if value is None or (name in SHARES and not isinstance(value, str)) else str(value)


def of_result(report: Report, clients: Sequence[Mapping[str, Any]]) -> str:
    """A result: its accuracies, a row for each owner, and the verdict."""
    held_out = [
        {"owner": name, "zero_shot": held.zero_shot, "accuracy": held.final}
        for name, held in report.accuracy.held_out.items()
    ]
    reason = f" ({report.reason})" if report.reason else ""
    head = f"{report.run}: {report.status}{reason}, version {report.version}. Accuracy "
    compared = [name for name in COMPARED if any(row.get(name) is not None for row in clients)]
    lacking = not_counting([*report.left_out, *report.accuracy.only_final()])
    parts = [
        paragraph(head + " → ".join(map(percent, report.accuracy.change())) + lacking),
        table(clients, ("client", "images", "zero_shot", "accuracy", *compared)),
        _verdict(report),
    ]
    if held_out:
        parts += [paragraph("Held out, and not trained on:"), table(held_out, ("owner", "zero_shot", "accuracy"))]
    return "".join(parts)
