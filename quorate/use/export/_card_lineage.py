"""The section of a model card that names every run and owner that the model descends from."""

from collections.abc import Sequence

from quorate.orchestrator.storage._lineage import ancestors
from quorate.schemas.events import ContinuedEvent, StartedEvent, first
from quorate.schemas.run_records import Event
from quorate.use.export._markdown import table, text

INHERITED = (
    "The training started from the model of an earlier run. So this model also holds what was learned from the images "
    "of the owners below, even if they have left since. The latest run is listed first."
)
UNKNOWN = "The run whose owners are not on record may itself have started from another one."
AT_SITE = "The coordinator's export names its owners, and any runs before it."


def section(events: Sequence[Event]) -> list[str]:
    """Its paragraphs; none for a model that started from zero-shot."""
    earlier = ancestors(events)
    if not earlier:
        return []
    rows = [
        (text(a.run), "–" if a.version is None else a.version, text(", ".join(a.owners or ["not on record"])))
        for a in earlier
    ]
    gap = AT_SITE if first(events, StartedEvent).site else UNKNOWN
    notes = [gap] if earlier[-1].owners is None else []
    changes = first(events, ContinuedEvent).class_changes
    notes += [text(f"{sentence[0].upper()}{sentence[1:]}.") for sentence in changes.sentences()]
    return ["## Earlier runs", INHERITED, table(("run", "version", "owners"), rows), *notes]
