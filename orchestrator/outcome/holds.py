"""What it has cost that a run delivered an early model, and then waited for sites. All of it comes from the journal."""

from collections.abc import Iterator, Sequence

from quorate.infra.terminal.formatting import duration, listed
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.report import Hold
from quorate.schemas.run_records import Event

MOST_NAMED = 3


def find(events: Sequence[Event], evaluations: Evaluations) -> Hold | None:
    """Return the first hold for deferred sites of a run that has ended; None if it had none."""
    start = evaluations.early_start
    version = min((version for version in start.held if start.lacks(version)), default=None)
    made = {event.version: event.at for event in events if event.event == "closed"}
    if version not in made or not start.has_ended:
        return None
    sites, last = start.lacks(version), max(made)
    came = tuple(site for site in sites if site not in start.lacks(last))
    end = made[last] if came else max(event.at for event in events)
    model_s = made[version] - events[0].at
    return Hold(version=version, sites=sites, came=came, model_s=model_s, later_s=end - made[version])


def sentences(hold: Hold | None, *, has_finished: bool) -> Iterator[str]:
    """Say when the early model came, and how much later the final one."""
    if hold is None:
        return
    who, later = listed(hold.sites, MOST_NAMED), duration(hold.later_s)
    early = f"early model without {who} after {duration(hold.model_s)} (version {hold.version})"
    if hold.came and has_finished:
        whom = "" if hold.came == hold.sites else f" with {listed(hold.came, MOST_NAMED)}"
        yield f"{early}; final model{whom} {later} later"
    else:
        yield f"{early}; the run ended {later} later{'' if hold.came else f', still without {who}'}"
