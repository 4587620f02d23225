"""Passes on each event of a run once, although a replay after a crash produces events again."""

from collections import Counter
from collections.abc import Callable, Iterable
from functools import cache

from quorate.schemas.base import Facts
from quorate.schemas.events import TYPES, JoinedEvent, facts_of
from quorate.schemas.run_records import Event

FIRST_EVENTS = ("started", "described", "deferred", "joined")
"""What a watcher that starts in the middle of a run needs: how the run began, and which sites joined later."""


class Broadcast:
    """Passes events on. Counts those since the last commit, to recognise them when a replay produces them again.

    passed: how often each was passed on since the last commit. produced: how often the loop produced it since it loaded
    that commit.
    """

    def __init__(self, *watchers: Callable[[Event], None]) -> None:
        self.watchers = watchers
        self.version = 0
        self.first_events: set[tuple[str, ...]] = set()
        self.passed: Counter[tuple[str, ...]] = Counter()
        self.produced: Counter[tuple[str, ...]] = Counter()

    def catch_up(self, events: Iterable[Event]) -> None:
        """Tell watchers that start now how the run began."""
        for event in events:
            if event.event in FIRST_EVENTS:
                self.watch(event)

    def watch(self, event: Event) -> None:
        """Pass an event on, unless a replay produced it again."""
        self._follow_version(event)
        if self._is_new(event):
            for watch in self.watchers:
                watch(event)

    def _is_new(self, event: Event) -> bool:
        if event.event in ("loaded", "away", "waiting"):
            return True
        key = _key(event)
        if event.event in FIRST_EVENTS:  # each happens once per run or site, but every restart repeats it
            new = key not in self.first_events
            self.first_events.add(key)
            return new
        self.produced[key] = count = self.produced.get(key, 0) + 1
        if new := count > self.passed.get(key, 0):
            self.passed[key] = count
        return new

    def _follow_version(self, event: Event) -> None:
        if event.event in ("started", "loaded"):  # events since that commit may come again
            self.produced.clear()
        if event.event in ("committed", "loaded") and event.version != self.version:  # older events cannot
            self.version = event.version
            self.produced.clear()
            self.passed.clear()


def _key(event: Event) -> tuple[str, ...]:
    if event.event in FIRST_EVENTS:
        facts = facts_of(event)
        return event.event, facts.site if isinstance(facts, JoinedEvent) else ""
    told = map(event.facts.get, _identifying(event.event))
    return event.event, str(event.version), str(event.client), *map(str, told)


@cache
def _identifying(kind: str) -> list[str]:
    """The facts that tell two events of this kind apart."""
    return [name for name in ("task", "attempt", "reason") if name in TYPES.get(kind, Facts).model_fields]
