"""Which runs hold what an owner or an earlier run has contributed. Never imports torch."""

from collections.abc import Callable, Iterator, Mapping, Sequence

from quorate.orchestrator.storage._lineage import lineage
from quorate.reports.run_catalog import RunCatalog
from quorate.schemas.errors import QuorateError
from quorate.schemas.events import Ancestor
from quorate.schemas.from_events.short_names import owner_id

Lineages = Mapping[str, Sequence[Ancestor]]
"""For each run: itself, and then its ancestors."""


def lineages(catalog: RunCatalog, on_error: Callable[[str], None]) -> Lineages:
    """Those of all runs that have a version. on_error: is told of each run that cannot be read."""
    found = {}
    for name in catalog.names():
        try:
            if events := catalog.events(name):
                found[name] = lineage(name, None, events)
        except QuorateError as e:
            on_error(f"{name}: {e}")
    return found


def descendants(known: Lineages, run: str) -> list[str]:
    """The runs that have started from this one, directly or through others."""
    return [name for name, line in known.items() if name != run and any(a.run == run for a in line[1:])]


def _has(run: Ancestor, owner: str) -> bool:
    return run.has_owner(owner) or run.has_owner(owner_id(owner, run.owners or ()))


def holders(known: Lineages, owner: str) -> Iterator[tuple[str, str]]:
    """The runs whose models have or may have learned from an owner's images, each with the reason."""
    for name, (own, *earlier) in known.items():
        if _has(own, owner):
            yield name, f"{owner} took part in it"
        elif source := next((a for a in earlier if _has(a, owner)), None):
            yield name, f"it descends from {source.run}, in which {owner} trained"
        elif earlier and earlier[-1].owners is None:
            yield name, f"perhaps: it descends from {earlier[-1].run}, whose owners are not on record"
