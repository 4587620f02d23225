"""Tables for notebooks. Names and reasons come from workers, so every text is escaped."""

from collections.abc import Iterable, Mapping, Sequence
from html import escape
from typing import Any

from quorate.orchestrator.formatting import percent, plain

MOST = 40
"""Rows that are shown."""

SHARES = ("accuracy", "zero_shot", "worst", "held_out", "gain", "alone", "personal", "margin")
"""Columns that are percentages."""


def paragraph(text: str) -> str:
    """A line of text."""
    return f"<p>{escape(plain(text))}</p>"


def table(rows: Sequence[Mapping[str, Any]], columns: Iterable[str]) -> str:
    """Some columns of the rows. Shares are shown in %."""
    names = list(columns)
    head = "".join(f"<th>{escape(name.replace('_', '-'))}</th>" for name in names)
    lines = ["".join(f"<td>{escape(plain(_cell(name, row.get(name))))}</td>" for name in names) for row in rows[:MOST]]
    more = paragraph(f"and {len(rows) - MOST} more") if len(rows) > MOST else ""
    body = "".join(f"<tr>{line}</tr>" for line in lines)
    return f"<table><thead><tr>{head}</tr></thead><tbody>{body}</tbody></table>{more}"


def _cell(name: str, value: Any) -> str:
    return percent(value) if value is None or (name in SHARES and not isinstance(value, str)) else str(value)
