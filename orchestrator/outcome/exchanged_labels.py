"""Finds out whether the one model of a run has learned from owners that have exchanged labels.

A simulation compares the owners' features at version 0 (`modes/exchanged_labels`). Sites cannot, so the last version's
scores are checked too. These have left anyway. A site that adds noise sends none that could show an exchange.
"""

from collections.abc import Iterable

from quorate.learning.method import Method
from quorate.orchestrator.outcome._contradictions import exchanges
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.run_records import Event
from quorate.schemas.scores._trust import Contradiction


def exchanges_at_end(method: Method, commits: Commits, pending: Iterable[Event]) -> list[Contradiction]:
    """Return those that the scores of the last version show. pending: the events since the last commit."""
    if method.has_personal_models or method.traits.groups:
        return []
    events = [*commits.journal(), *pending]
    evaluations = Evaluations(events)
    senders = {event.client for event in events if event.event in ("accepted", "late")}
    trained = [owner for owner in evaluations.clients if owner in senders or (senders and method.traits.pools)]
    version = max((event.version for event in events if event.event == "closed"), default=0)
    return exchanges(evaluations, version, trained)
