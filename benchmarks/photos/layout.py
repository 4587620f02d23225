"""How the pages show a measured table."""

from collections.abc import Sequence

from benchmarks import markdown
from benchmarks.photos.results import Table

Rows = dict[str, list[float]]


def table(title: str, found: Table, rows: Rows, form: str = ".1f") -> str:
    """A column for each set of `found`, and one for the mean."""
    heads: Sequence[str] = [column.replace("|", "\\|") for column in found.columns]
    lines = [[name, *(format(value, form) for value in values)] for name, values in rows.items()]
    return markdown.table([title, *heads, "mean"], lines)


def place(found: Table) -> str:
    where = found.where
    return f"_{where.date}, commit {where.commit}, {where.cpu}, torch {where.versions['torch']}._\n"


def minus(one: Sequence[float], other: Sequence[float]) -> list[float]:
    return [a - b for a, b in zip(one, other, strict=True)]
