"""Finds the owners that left a run for good, and the classes that have suffered or may have.

A site has left if it stayed offline. A simulated owner has left if `goes` says so: it is never asked again,
so its events look like those of an owner that was not sampled.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from functools import cached_property
from math import sqrt

from quorate.infra.terminal.formatting import listed, percent
from quorate.schemas import events as kinds
from quorate.schemas.base import Facts
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.short_names import owner_id
from quorate.schemas.method_profile import profile_of
from quorate.schemas.names import reading
from quorate.schemas.report import Departure, RecallChange
from quorate.schemas.run_records import Event
from quorate.schemas.scores.class_scores import class_totals
from quorate.schemas.scores.overall import FEWEST_OF_CLASS

LEAST_FALL, STANDARD_ERRORS = 0.1, 2
"""A recall has fallen if it is lower by both of these."""
MOSTLY = 2
"""A class depends on an owner that has over so many times as many test images of it as all that stayed."""
MOST_NAMED = 3


class Departures:
    """Follows a run up to a version. known: of all its events.

    counted, included: by owner, the last version with a new update of it, and with that or a stand-in.
    """

    def __init__(self, known: Evaluations, version: int) -> None:
        self.known, self.version = known, version
        self.counted, self.included, self.offline = dict[str, int](), dict[str, int](), set[str]()
        self.began, self.closed_at, self.is_virtual = 0.0, 0.0, True

    def add(self, event: Event, facts: Facts) -> None:
        """Take in the next event."""
        match facts:
            case kinds.StartedEvent():
                self.is_virtual = facts.virtual
            case kinds.DescribedEvent():
                self.began = event.at
            case kinds.ClosedEvent(starts_anew=True) if event.version <= self.version:
                self.counted, self.included = {}, {}
            case kinds.ClosedEvent() if event.version <= self.version:
                owners = [name for name, _ in facts.updates]
                self.counted |= dict.fromkeys(owners, event.version)
                self.included |= dict.fromkeys((*owners, *facts.stand_ins), event.version)
                self.closed_at = event.at
            case kinds.OfflineEvent() if event.version <= self.version:
                self.offline.add(facts.site)
            case kinds.OnlineEvent():
                self.offline.discard(facts.site)

    def find(self) -> dict[str, Departure]:
        """Return the owners that counted at first, and were gone before the version."""
        gone = self._simulated() | {name for name in self.counted if self.known.site_of(name) in self.offline}
        left = {name for name in gone if self.counted.get(name, self.version) < self.version}
        classes, found = _Classes(self.known, self.version, left), {}
        for name in left:
            kept = profile_of(self.known.method).is_solver or self.included[name] == self.version
            fell, at_risk = ((), ()) if kept else classes.harmed(name, self.included[name])
            found[name] = Departure(version=self.counted[name], kept=kept, fell=fell, at_risk=at_risk)
        return found

    def _simulated(self) -> set[str]:
        simulate = self.known.experiment.get("simulate") or {}
        presence, scale = simulate.get("presence") or {}, 1.0 if self.is_virtual else simulate.get("time_scale", 1.0)
        goes = presence.get("params", {}).get("goes", {}) if presence.get("name") == "sessions" else {}
        gone = (name for name, second in goes.items() if self.began + float(second) * scale <= self.closed_at)
        return {owner_id(name, self.known.clients) for name in gone}


class _Classes:
    """What the journal knows of each class. newest: the last counts that each owner has reported."""

    def __init__(self, known: Evaluations, version: int, left: Collection[str]) -> None:
        self.known, self.version, self.stayed = known, version, known.clients.keys() - left
        self.newest = {name: p for _, owners in sorted(known.predictions.items()) for name, p in owners.items()}
        self.changes: dict[int, dict[int, RecallChange]] = {}

    def harmed(self, owner: str, included: int) -> tuple[tuple[RecallChange, ...], tuple[str, ...]]:
        """The owner's classes whose recall fell, the worst first, and the others that depend on it.

        A class is not at risk if the owner's own images show that it has kept the recall of a trained version.
        """
        since = max((v for v, owners in self.known.predictions.items() if owners and v <= included), default=0)
        if since not in self.changes:
            self.changes[since] = dict(self._changes(since))
        own, changes = self._images([owner]) | self._announced([owner]), self.changes[since]
        fell = {c: changes[c] for c in own if c in changes and _has_fallen(changes[c])}
        is_measured = since > 0 and owner in self._scored_twice(since)
        safe = {c for c, change in changes.items() if is_measured and change.after >= change.before}
        others, uncounted = self._of_others
        at_risk = {c for c in own.keys() - fell.keys() - safe - uncounted if own[c] > MOSTLY * others[c]}
        worst_first = sorted(fell.values(), key=lambda change: change.after - change.before)
        return tuple(worst_first), tuple(name for c, name in enumerate(self.known.classes) if c in at_risk)

    @cached_property
    def _of_others(self) -> tuple[Counter[int], set[int]]:
        """The images of those that stayed, and the classes of which they may have any number."""
        silent = self.stayed - self.newest.keys()
        uncounted = {c for name in silent for c in self._announced([name]) or range(len(self.known.classes))}
        return self._images(self.stayed) | self._announced(self.stayed), uncounted

    def _images(self, owners: Iterable[str]) -> Counter[int]:
        return class_totals(self.newest[name] for name in owners if name in self.newest)[0]

    def _announced(self, owners: Iterable[str]) -> Counter[int]:
        """One image for each class that their sites have named."""
        sites = set(filter(None, map(self.known.site_of, owners))) & self.known.tests.keys()
        names = {reading(name) for site in sites for name in self.known.tests[site].classes}
        return Counter(c for c, name in enumerate(self.known.classes) if reading(name) in names)

    def _scored_twice(self, since: int) -> set[str]:
        return set(self.known.clients).intersection(*(self.known.predictions.get(v, ()) for v in (since, self.version)))

    def _changes(self, since: int) -> Iterator[tuple[int, RecallChange]]:
        """Both recalls must be of the same images, and a dead site sends no last scores."""
        owners, counts = self._scored_twice(since), self.known.predictions
        images, _, before = class_totals(counts[since][name] for name in owners)
        images_now, _, after = class_totals(counts[self.version][name] for name in owners)
        for c, name in enumerate(self.known.classes):
            if 0 < (n := images[c]) == images_now[c]:
                yield c, RecallChange(name=name, images=n, since=since, before=before[c] / n, after=after[c] / n)


def _has_fallen(change: RecallChange) -> bool:
    mean = (change.before + change.after) / 2
    return change.images >= FEWEST_OF_CLASS and change.before - change.after >= max(
        LEAST_FALL, STANDARD_ERRORS * sqrt(2 * mean * (1 - mean) / change.images)
    )


def consequences(left: Departure) -> Iterator[str]:
    """Say what was measured, and then what can only be feared."""
    if left.kept:
        yield "the model keeps what was sent"
    if left.fell:
        falls = [f"{c.name} ({percent(c.before)} to {percent(c.after)})" for c in left.fell]
        yield f"since version {left.fell[0].since}, recall fell for {listed(falls, MOST_NAMED)}"
    if left.at_risk:
        it = "them" if left.at_risk[1:] else "it"
        yield f"{listed(left.at_risk, MOST_NAMED)} may have suffered, because the others have few or no images of {it}"
