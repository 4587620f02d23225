"""Tables for notebooks. Names and reasons come from workers, so every text is escaped."""

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import Any

from quorate.infra.terminal.formatting import percent, plain
from quorate.orchestrator.outcome.absences import not_counting
from quorate.orchestrator.outcome.reviews import after_review
from quorate.schemas.report import Report

MOST = 40
"""Rows that are shown."""

SHARES = ("accuracy", "zero_shot", "worst", "held_out", "gain", "alone", "personal", "margin", "AUC")
"""Columns that are percentages, as are those that begin with `auc`."""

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


def _of_cells(head: Iterable[str], rows: Iterable[Iterable[str]]) -> str:
    names = "".join(f"<th>{escape(name)}</th>" for name in head)
    lines = ("".join(f"<td>{escape(plain(cell))}</td>" for cell in row) for row in rows)
    body = "".join(f"<tr>{line}</tr>" for line in lines)
    return f"<table><thead><tr>{names}</tr></thead><tbody>{body}</tbody></table>"


def _cell(name: str, value: Any) -> str:
    is_share = name in SHARES or name.startswith(("auc", "recall"))
    return percent(value) if value is None or (is_share and not isinstance(value, str)) else str(value)


def in_brief(report: Report) -> str:
    """The scores of a result in a few words. The AUCs of single owners cannot stand beside that of all images."""
    said = f"{report.headline.name} {report.headline}"
    others = {"alone": report.benefit.mean.alone, "personal": report.benefit.mean.personal} if report.benefit else {}
    others = {"mAP": report.scores.average_precision} if report.ranking else others
    others = {"alone": report.retrieval.main.alone.get("mean")} if report.retrieval else others
    said += "".join(f", {name} {percent(value)}" for name, value in others.items() if value is not None)
    return said + not_counting(report.left_out) + after_review(report.review)
