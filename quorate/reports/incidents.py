"""What has gone wrong in a run, in a few lines: who was slow, away or lost, and when the loop or a store was away."""

from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, field
from itertools import groupby

from quorate.infra.terminal.formatting import duration, one_line
from quorate.orchestrator.outcome import pace
from quorate.schemas import events as kinds
from quorate.schemas.base import Facts
from quorate.schemas.causes import Cause
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.names import joined
from quorate.schemas.report import Pace
from quorate.schemas.run_records import Event
from quorate.schemas.waiting import KEY_HOLDER

MOST_RANGES = 3
_ROUTINE = (Cause.TOO_STALE, Cause.MOVED, Cause.RUN_ON_HOLD, "started anew")
"""Causes of a lost task that say nothing about its site."""
_STORES = {"redis": "Redis", "objects": "The object store", KEY_HOLDER: "The key holder"}


@dataclass
class _Site:
    """The versions in whose rounds a site was offline, lost a task (with the reason), or still owed its update.

    back: the first version after the last of these in which it counted. counted: the last one in which it did.
    """

    offline: set[int] = field(default_factory=set)
    lost: dict[int, str] = field(default_factory=dict)
    missed: set[int] = field(default_factory=set)
    is_offline: bool = False
    back: int | None = None
    counted: int = 0

    def go_offline(self, version: int) -> None:
        self.offline.add(version)
        self.is_offline = True
        self.back = None

    def lose_task(self, version: int, reason: str) -> None:
        if not self.is_offline:
            self.lost.setdefault(version, reason)
            self.back = None

    def miss(self, version: int) -> None:
        self.missed.add(version)
        self.back = None

    def count_in(self, version: int) -> None:
        self.missed.discard(version)
        self.counted = version
        if not (self.back or self.is_offline):
            self.back = version


class Incidents:
    """Follows the events of a run. evaluations: must get each event first.

    owing: the group of each owner that was asked and has not counted since. tasks: the site of each training task.
    restarts: the versions from which a loop went on. outages: by store, the seconds at each version.
    news: the lines about a start without some sites.
    """

    def __init__(self, evaluations: Evaluations) -> None:
        self.evaluations, self.sites = evaluations, defaultdict[str, _Site](_Site)
        self.owing, self.tasks = dict[str, str](), dict[str, str]()
        self.restarts, self.outages = set[int](), defaultdict[str, dict[int, float]](dict)
        self.version, self.news = 0, list[str]()

    def add(self, event: Event, facts: Facts) -> None:
        """Take in the next event."""
        match facts:
            case kinds.AskedEvent() if site := self.evaluations.site_of(str(event.client)):
                self.owing[str(event.client)] = facts.group
                self.tasks[facts.task] = site
            case kinds.LostEvent() | kinds.ResentEvent() if facts.task in self.tasks:
                self._lose(str(event.client), facts)
            case kinds.OfflineEvent():
                self.sites[facts.site].go_offline(self.version + 1)
            case kinds.OnlineEvent():
                self.sites[facts.site].is_offline = False
            case kinds.DeferredEvent():
                self.news.append(facts.line[0].upper() + facts.line[1:])
            case kinds.ClosedEvent(starts_anew=True):
                self.news.append(f"In version {event.version}, {kinds.STARTS_ANEW}")
                self.version, self.owing = event.version, {}
            case kinds.ClosedEvent():
                self._close(event.version, facts)
            case kinds.LoadedEvent() if event.version:
                self.restarts.add(event.version)
            case kinds.ExtendedEvent():
                self.restarts.discard(event.version)
            case kinds.RecoveredEvent():
                self.restarts.discard(event.version)
                self.outages[facts.store][event.version] = facts.seconds

    def lines(self, paces: Sequence[Pace]) -> Iterator[str]:
        """Return the lines: first those about the coordinator, then the sites that have not come back."""
        yield from self.news
        for store, seconds in self.outages.items():
            away = f"{_STORES.get(store, store)} did not answer for about {duration(max(1, sum(seconds.values())))}"
            yield f"{away}; the run went on from {versions(seconds)}"
        if self.restarts:
            yield f"The loop was interrupted, and resumed from {versions(self.restarts)}"
        costly = {p.name: p for p in paces if p.name in self.evaluations.sites and p.held_up_s >= pace.NOTABLE_S}
        sites = {name: self.sites.get(name, _Site()) for name in (*costly, *sorted(self.sites))}
        for name, site in sorted(sites.items(), key=lambda item: (not item[1].is_offline, not item[1].lost)):
            if said := self._story(site):
                yield f"{name} {said}"
            if held := costly.get(name):
                which = f" ({versions(held.held_up)})" if 2 * len(held.held_up) <= held.rounds else ""
                yield f"{name} {pace.holdup(held)}{which}{pace.explanation(held, paces)}"

    def _lose(self, owner: str, facts: kinds.Problem) -> None:
        is_given_up = isinstance(facts, kinds.LostEvent) and self.owing.pop(owner, "")
        if facts.cause in _ROUTINE:
            return
        site = self.sites[self.tasks[facts.task]]
        site.lose_task(self.version + 1, facts.reason)
        if is_given_up:
            site.miss(self.version + 1)

    def _close(self, version: int, facts: kinds.ClosedEvent) -> None:
        self.version = version
        for owner, _ in facts.updates:
            self.owing.pop(owner, None)
            if name := self.evaluations.site_of(owner):
                self.sites[name].count_in(version)
        for owner, group in self.owing.items():
            site = self.sites[self.evaluations.site_of(owner)]
            if group == facts.group and site.counted < version and not self.evaluations.takes_turns:
                site.miss(version)
        for site in self.sites.values():
            if site.is_offline:
                site.offline.add(version)

    def _story(self, site: _Site) -> str:
        """Events after the last version are told with that version."""
        lost, offline = ({min(version, max(self.version, 1)) for version in of} for of in (site.lost, site.offline))
        missed = {version for version in site.missed if version <= self.version}
        reason = one_line(next(iter(site.lost.values()), ""), 80)
        clauses = [f"lost {'a task' if len(lost) == 1 else 'tasks'} in {versions(lost)} ({reason})"] if lost else []
        clauses += [f"was offline in {versions(offline)}"] if offline else []
        if missed and missed != offline:
            is_slow = not clauses and site.counted > min(missed)  # otherwise it may be dead
            clauses.append(f"{'was too slow for' if is_slow else 'missed'} {versions(missed)}")
        return f"{joined(clauses)}; {_since(site)}" if clauses else ""


def _since(site: _Site) -> str:
    if site.back and (site.lost or site.offline):
        return f"it came back and counted in version {site.back}"
    last = f"last counted in version {site.counted}" if site.counted else "has never counted"
    return f"it {last}{', and has not come back' if site.is_offline else ''}"


def versions(numbers: Collection[int]) -> str:
    """Return versions as ranges, e.g. `versions 3–7, 9`. Of many ranges only the first are named."""
    runs = [[n for _, n in run] for _, run in groupby(enumerate(sorted(numbers)), lambda pair: pair[1] - pair[0])]
    named = ", ".join(f"{run[0]}–{run[-1]}" if run[1:] else str(run[0]) for run in runs[:MOST_RANGES])
    more = sum(map(len, runs[MOST_RANGES:]))
    return f"version{'s' if len(numbers) > 1 else ''} {named}{f' and {more:,} more' if more else ''}"
