"""Says whether tuning the image tower has paid, against a linear probe on frozen features."""

from collections.abc import Iterable, Iterator

from quorate.infra.terminal.formatting import listed, percent
from quorate.orchestrator.outcome._sentences import MOST_NAMED, Answer, scope_of
from quorate.schemas.events import AcceptedEvent, of_type
from quorate.schemas.from_events._questions import Answers
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.report import Report
from quorate.schemas.run_records import Event

MEANING = (
    "The frozen probe is a linear model on the features of the untuned backbone. It has learned from the owners of "
    "round 1, and was scored on the same test images. The method logistic is often a few points better than it."
)


def sentences(report: Report) -> Iterator[str]:
    """Yield the verdict, and what to do unless the tuning has clearly paid."""
    if report.tuning is None or (mean := report.tuning.mean) is None:
        return
    scope = scope_of(report.tuning, mean, len(report.accuracy.final))
    scores = f"{percent(mean.after)} against {percent(mean.before)} for a frozen probe ({scope})"
    if mean.sign > 0:
        yield Answer(f"tuning paid: {scores}; method logistic often beats that probe by a few points too")
    elif mean.sign < 0:
        yield f"tuning did not pay: {scores}; use method logistic instead"
    elif mean.gain > 0:
        yield Answer(f"tuning may have paid: {scores}; to be sure, compare it with method logistic on more images")
    else:
        yield Answer(f"no sign that tuning paid: {scores}; method logistic costs far less")


def warnings(events: Iterable[Event], totals: Totals) -> Iterator[str]:
    """Yield a warning if the tower has learned from owners that the probe has not."""
    if Answers(totals.evaluations, totals.version).tuning() is None:
        return
    first = totals.evaluations.early_start.first_version
    updates = [(str(event.client), facts.base) for event, facts in of_type(events, AcceptedEvent)]
    if late := {owner for owner, base in updates if base > first} - {owner for owner, base in updates if base == first}:
        owners = listed(sorted(late), MOST_NAMED)
        yield f"the gain of tuning may be overstated: round 1 fitted the frozen probe without {owners}"
