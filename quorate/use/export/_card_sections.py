"""The sections of a run's report, as a model card shows them."""

from collections.abc import Iterator

from quorate.reports import _sections
from quorate.reports._tables import Rows
from quorate.schemas.report import Report
from quorate.use.export._markdown import table, text

ROOM = _sections.Room(rows=50, is_wide=True)


def sections(report: Report) -> Iterator[str]:
    """The paragraphs for the report of the exported version. A card has no warnings, and begins with `early`."""
    for section in _sections.sections(report.model_copy(update={"warnings": (), "early": None, "exposures": ()}), ROOM):
        yield f"## {section.title}"
        if section.sentences:
            yield "\n".join(f"- {text(sentence)}" for sentence in section.sentences)
        if section.table:
            yield from _table(section.table)
        if section.note:
            yield section.note
        for rows in section.details:
            yield from _table(rows)


def _table(rows: Rows) -> Iterator[str]:
    if rows.title:
        yield f"{text(rows.title[0].upper() + rows.title[1:])}:"
    yield table(rows.head, ([text(cell.strip()) for cell in row] for row in rows.all))
