"""The verdict on a run as plain sentences. `_sections` decides which there are."""

from collections.abc import Iterator

from quorate.orchestrator.outcome._sentences import MOST_NAMED, points
from quorate.reports._sections import sections
from quorate.schemas.report import Report

__all__ = ["MOST_NAMED", "points", "verdicts"]


def verdicts(report: Report) -> Iterator[str]:
    """What is wrong with the model, then the answers to the three questions, and last the change since `start_from`."""
    for section in sections(report):
        yield from section.sentences if section.key != "overall" else ()  # that one is part of the result
