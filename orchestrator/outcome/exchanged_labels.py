"""Fails a run whose one model has learned from owners that have exchanged labels.

A simulation compares the owners' features at version 0 (`modes/exchanged_labels`). Sites cannot, so the last version's
scores are checked too. These have left anyway. A site that adds noise sends none that could show an exchange.
"""

from collections.abc import Iterable, Sequence

from quorate.infra.terminal.formatting import listed
from quorate.learning.method import Method
from quorate.orchestrator.outcome._contradictions import exchanges
from quorate.orchestrator.storage.commits import Commits
from quorate.schemas.errors import LabelsExchanged
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.run_records import Event
from quorate.schemas.scores._trust import Contradiction

MOST_NAMED = 8


def refuse_exchanges(method: Method, commits: Commits, pending: Iterable[Event]) -> None:
    """Raise LabelsExchanged if the scores of the last version show it. pending: the events since the last commit."""
    if method.has_personal_models or method.traits.groups:
        return
    events = [*commits.journal(), *pending]
    evaluations = Evaluations(events)
    senders = {event.client for event in events if event.event in ("accepted", "late")}
    trained = [owner for owner in evaluations.clients if owner in senders or (senders and method.traits.pools)]
    version = max((event.version for event in events if event.event == "closed"), default=0)
    if found := exchanges(evaluations, version, trained):
        raise exchange_error(found)


def exchange_error(found: Sequence[Contradiction]) -> LabelsExchanged:
    """Return the error that names the owners and the labels."""
    hint = "compare a few of these images and correct the labels; if both sides are right, use the method licfl"
    return LabelsExchanged("; ".join(map(_cause, found[:MOST_NAMED])), hint=hint)


def _cause(found: Contradiction) -> str:
    *first, last = found.classes
    labels = f"the labels {listed(first, MOST_NAMED)} and {last}"
    fewer = listed(found.fewer, MOST_NAMED)
    if not found.more:
        return f"{labels} are exchanged among {fewer}"
    more = listed(found.more, MOST_NAMED)
    sides = {"fewer": fewer, "more": more}
    verdict = f", and zero-shot agrees with {sides[found.zero_shot_agrees_with]}" if found.zero_shot_agrees_with else ""
    return f"{labels} are exchanged between {fewer} on one side and {more} on the other{verdict}"
