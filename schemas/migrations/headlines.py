"""Reports before format 12 have no headline, and up to that format no decline. The journal of their run has both."""

from collections.abc import Callable, Iterable

from quorate.schemas.from_events.decline import decline_at
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.headline import headline_at
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event


def with_headline(report: Report, read_journal: Callable[[], Iterable[Event]]) -> Report:
    """Return a stored report with its headline."""
    if "headline" in report.model_fields_set:
        return report
    evaluations = Evaluations(read_journal())
    best = report.best and report.best.model_copy(update={"headline": headline_at(evaluations, report.best.version)})
    return report.model_copy(update={"headline": headline_at(evaluations, report.version), "best": best})


def with_decline(report: Report, read_journal: Callable[[], Iterable[Event]]) -> Report:
    """Return a stored report with its decline. The journal is read only if there can be one."""
    headline = report.headline
    is_lower = headline.score and headline.score.value < (headline.zero_shot or 0)
    if report.decline or not (is_lower or report.change):
        return report
    return report.model_copy(update={"decline": decline_at(Evaluations(read_journal()), report.version)})
