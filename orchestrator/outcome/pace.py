"""How long each site takes for a task, and what waiting for it has cost. All of it comes from the journal.

A site holds a round up if the round stays open for it well after the others have answered, and if it has taken at
least twice as long as they, or is given up. So the last of equally fast sites holds nothing up, and neither does one
that the round does not wait for. A simulated owner counts as a site of its own.

The start is judged like two rounds: the sites describe their images, and then encode them. With a fast backbone a site
encodes during its first task, and sites have unequal numbers of images. So the wait for a first task is no warning.
"""

import re
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from math import inf
from statistics import median, median_low

from quorate.infra.terminal.formatting import counted, duration, listed
from quorate.orchestrator.outcome._sentences import Answer
from quorate.schemas import events as kinds
from quorate.schemas.base import Facts
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.report import Hold, Pace
from quorate.schemas.run_records import Event

LEAST_WAIT_S, LEAST_WAIT_SHARE = 0.5, 0.25
"""A wait counts from so many seconds on, and from this share of the time that the round had taken until then."""
SLOWER = 2
"""How many times as long as the others a site must take."""
NOTABLE_S, NOTABLE_SHARE = 3.0, 0.1
"""The result names a site that has cost so many seconds after its first task, and this share of all rounds' time."""
MOST_SENTENCES = 3
_START_TASK = re.compile(r"v0-(?:describe-(?P<describing>.+)|encode-(?P<encoding>.+)-\d+)")


@dataclass(frozen=True)
class _Wait:
    """A round has waited for a site until `end`, and the site's task was `seconds` old by then."""

    site: str
    end: float
    seconds: float
    has_answered: bool = False
    is_given_up: bool = False
    has_encoded: bool = False


class Pacing:
    """Follows the rounds of a run. evaluations: must get each event first.

    asked: when, by group and then by (owner, task), for the updates that are due. waits: of the open round, by group
    and site. held: by site and version, the seconds that it has cost.
    first_task_s: by site, what it had cost when it first answered.
    starting: by site, its wait in the step of the start that `began` last; None after version 0.
    describing_s: the cost of the first step. start_s: of both steps.
    only_described: the sites that have answered before round 1, but have encoded nothing.
    is_disturbed: the loop was away in the open round, so its times say nothing about the sites.
    resumed_at: when the rounds went on after the last hold, whose time belongs to no round.
    """

    def __init__(self, evaluations: Evaluations) -> None:
        self.evaluations = evaluations
        self.asked = defaultdict[str, dict[tuple[str, str], float]](dict)
        self.waits = defaultdict[str, dict[str, _Wait]](dict)
        self.task_seconds = defaultdict[str, list[float]](list)
        self.held = defaultdict[str, dict[int, float]](dict)
        self.first_task_s: dict[str, float] = {}
        self.offline: set[str] = set()
        self.only_described: set[str] = set()
        self.starting: dict[str, _Wait] | None = {}
        self.began, self.start_s, self.was_on_hold = 0.0, dict[str, float](), False
        self.resumed_at, self.describing_s = 0.0, dict[str, float]()
        self.rounds, self.seconds, self.is_disturbed = 0, 0.0, False

    def add(self, event: Event, facts: Facts) -> None:
        """Take in the next event."""
        if self.starting is not None:
            self._follow_start(event, facts, self.starting)
        match facts:
            case kinds.AskedEvent():
                self.asked[facts.group][str(event.client), facts.task] = event.at
                self.resumed_at, self.was_on_hold = event.at if self.was_on_hold else self.resumed_at, False
            case kinds.Update():
                self._end_task(event, facts)
            case kinds.OfflineEvent():
                self._go_offline(facts.site, event.at)
            case kinds.OnlineEvent():
                self.offline.discard(facts.site)
            case kinds.LoadedEvent() | kinds.RecoveredEvent():
                self.is_disturbed |= event.version > 0 or isinstance(facts, kinds.RecoveredEvent)
            case kinds.StoppedEvent() | kinds.ClosedEvent(starts_anew=True):  # the open round is given up
                self.asked.clear()
                self.waits.clear()
                self.was_on_hold = isinstance(facts, kinds.StoppedEvent)
            case kinds.ClosedEvent():
                self._close(event, facts)

    def paces(self) -> tuple[Pace, ...]:
        """Return the pace of each site that has answered or has held a round up, the costliest first."""
        found = (
            Pace(
                name=site,
                task_s=median(self.task_seconds[site]) if site in self.task_seconds else None,
                rounds=self.rounds,
                held_up=tuple(self.held.get(site, {})),
                held_up_s=self._cost_s(site),
                first_task_s=self.first_task_s.get(site, 0.0),
                start_s=self.start_s.get(site, 0.0),
            )
            for site in sorted({*self.task_seconds, *self.held, *self.start_s})
        )
        return tuple(sorted(found, key=lambda pace: (-pace.held_up_s, -pace.start_s)))

    def _follow_start(self, event: Event, facts: Facts, waits: dict[str, _Wait]) -> None:
        seconds = event.at - self.began
        match facts:
            case kinds.StartedEvent():
                self.began = event.at
            case kinds.AnsweredEvent() if task := _START_TASK.fullmatch(facts.task):
                site = task["describing"] or task["encoding"]
                if site in self.evaluations.sites and (task["describing"] or facts.encodes):
                    waits[site] = _Wait(site, event.at, seconds, has_answered=True, has_encoded=facts.encodes > 0)
            case kinds.DescribedEvent():
                waits |= {site: _Wait(site, event.at, seconds, is_given_up=True) for site in facts.missing}
                self.describing_s, self.began = _start_holders(waits.values(), self.began), event.at
                waits |= {site: replace(wait, end=event.at, seconds=0.0) for site, wait in waits.items()}
            case kinds.DeferredEvent():
                waits |= {site: _Wait(site, event.at, seconds, is_given_up=True) for site in facts.sites}
            case kinds.LoadedEvent() | kinds.AskedEvent():
                slow, self.starting = _start_holders(waits.values(), self.began), None
                costs = {site: self.describing_s.get(site, 0.0) + slow.get(site, 0.0) for site in waits}
                self.start_s = {site: cost_s for site, cost_s in costs.items() if cost_s}
                self.only_described = {w.site for w in waits.values() if w.has_answered and not w.has_encoded}

    def _cost_s(self, site: str) -> float:
        return sum(self.held.get(site, {}).values())

    def _site(self, owner: str) -> str:
        return self.evaluations.site_of(owner) or owner

    def _end_task(self, event: Event, facts: kinds.Update) -> None:
        update, site = (str(event.client), facts.task), self._site(str(event.client))
        group = next((group for group, due in self.asked.items() if update in due), None)  # a loss names no group
        if group is None:
            return
        seconds, is_lost = event.at - self.asked[group].pop(update), isinstance(facts, kinds.LostEvent)
        if not is_lost:
            self.task_seconds[site].append(seconds)
        if not (is_lost and site in self.offline):
            self.waits[group][site] = _Wait(site, event.at, seconds, has_answered=not is_lost, is_given_up=is_lost)

    def _go_offline(self, site: str, at: float) -> None:
        for group in self.asked:
            if (since := self._owing(group).get(site)) is not None:
                self.waits[group][site] = _Wait(site, at, at - since, is_given_up=True)
        self.offline.add(site)

    def _owing(self, group: str) -> dict[str, float]:
        """Since when each site that is online owes an update."""
        since = {self._site(owner): at for (owner, _), at in reversed(self.asked[group].items())}
        return {site: at for site, at in since.items() if site not in self.offline}

    def _close(self, event: Event, facts: kinds.ClosedEvent) -> None:
        waits, opened = self.waits.pop(facts.group, {}), event.at - facts.seconds
        end = event.at if facts.quorum_s is None else min(event.at, opened + self._grace_end_s(facts.quorum_s))
        if end - max((wait.end for wait in waits.values()), default=inf) >= LEAST_WAIT_S:
            for site, since in self._owing(facts.group).items():
                waits[site] = _Wait(site, end, end - since, is_given_up=facts.quorum_s is None)
        opened = max(opened, self.resumed_at)
        for site, seconds in _holders(waits.values(), opened).items() if not self.is_disturbed else ():
            self.held[site][event.version] = seconds
        for site in self.task_seconds.keys() - self.first_task_s.keys():
            self.first_task_s[site] = self._cost_s(site)
            if site in self.only_described and self._cost_s(site) > self.start_s.get(site, inf):
                del self.start_s[site]  # it was mostly slow to encode in its first task, which is no warning
        self.rounds, self.seconds, self.is_disturbed = self.rounds + 1, self.seconds + event.at - opened, False

    def _grace_end_s(self, quorum_s: float) -> float:
        """How long a round may stay open for any site. After that it waits only for those that it needs."""
        rounds = self.evaluations.experiment.get("rounds", {})
        if rounds.get("refill") == "at_arrival":
            return quorum_s
        return quorum_s + float(rounds.get("grace_s", 0.0) + rounds.get("grace_factor", 0.0) * quorum_s)


def _holders(waits: Collection[_Wait], opened: float) -> dict[str, float]:
    """The slow sites behind the last long gap between two answers of a round, with the seconds since that gap began."""
    ordered = sorted(waits, key=lambda wait: wait.end)
    for place, (last, following) in reversed(list(enumerate(pairwise(ordered), 1))):
        gap, behind = following.end - last.end, ordered[place:]
        is_long = gap >= LEAST_WAIT_SHARE * (last.end - opened) or all(wait.is_given_up for wait in behind)
        if gap >= LEAST_WAIT_S and is_long and (slow := _slow(behind, ordered[:place])):
            return {wait.site: wait.end - last.end for wait in slow}
    return {}


def _start_holders(waits: Collection[_Wait], began: float) -> dict[str, float]:
    """The slow sites in a step of the start, with the seconds since the last of the others was ready."""
    last = max((wait.end for wait in waits if wait.has_answered), default=began)
    awaited = [wait for wait in waits if wait.has_answered or wait.end >= last + LEAST_WAIT_S]
    slow = _holders(awaited, began)
    ready = max((wait.end for wait in awaited if wait.site not in slow), default=began)
    return {wait.site: wait.end - ready for wait in awaited if wait.end > ready}


def _slow(behind: Sequence[_Wait], ahead: Sequence[_Wait]) -> list[_Wait]:
    """Those that were given up, or took much longer than those ahead. One fast site does not make many others slow."""
    usual = [wait.seconds for wait in ahead if wait.has_answered]
    if not usual:
        return []
    are_many = sum(wait.has_answered for wait in behind) > 2 * len(usual)
    limit_s = inf if are_many else SLOWER * median_low(usual)
    return [wait for wait in behind if wait.is_given_up or wait.seconds >= limit_s]


def find(events: Iterable[Event], evaluations: Evaluations) -> tuple[Pace, ...]:
    """Return the paces of a run's sites if one has cost notable time, and else none. Raises ConfigError."""
    pacing = Pacing(evaluations)
    for event in events if evaluations.sites else ():
        pacing.add(event, kinds.facts_of(event))
    paces = pacing.paces()
    most_s = max([_most_s(paces), *pacing.start_s.values()])
    return paces if most_s >= max(NOTABLE_S, NOTABLE_SHARE * pacing.seconds) else ()


def _later_s(pace: Pace) -> float:
    """What a site has cost after its first task."""
    return pace.held_up_s - pace.first_task_s


def _most_s(paces: Sequence[Pace]) -> float:
    return max(map(_later_s, paces), default=0.0)


def task_time(seconds: float | None) -> str:
    """Return the time of a task, e.g. `0.4 s` or `3 min`; a dash for None."""
    return "–" if seconds is None else f"{seconds:.1f} s" if seconds < 10 else duration(seconds)


def sentences(paces: Sequence[Pace]) -> Iterator[str]:
    """Say who has held the start or rounds up. paces: the costliest first."""
    start_s = max((pace.start_s for pace in paces), default=0.0)
    least_s = max(NOTABLE_S, NOTABLE_SHARE * max(_most_s(paces), start_s))
    if slow := [pace.name for pace in paces if pace.start_s >= least_s]:
        who = listed(slow, MOST_SENTENCES)
        yield Answer(f"the start waited {duration(start_s)} for {who} after the others were ready")
    for pace in [pace for pace in paces if _later_s(pace) >= least_s][:MOST_SENTENCES]:
        yield f"{pace.name} {holdup(pace)}{explanation(pace, paces)}"


def holdup(pace: Pace) -> str:
    """Return what a site has cost, e.g. `held up 20 of 20 rounds by 3 min in all`."""
    total = " in all" if len(pace.held_up) > 1 else ""
    return f"held up {len(pace.held_up):,} of {counted(pace.rounds, 'round')} by {duration(pace.held_up_s)}{total}"


def explanation(pace: Pace, paces: Sequence[Pace]) -> str:
    """Return a clause on why a site has cost time: it is much slower than the others, or its first task was long."""
    others = [other.task_s for other in paces if other is not pace and other.task_s is not None]
    if pace.task_s is None or not others or pace.task_s <= SLOWER * median_low(others):
        is_start = pace.first_task_s > _later_s(pace)
        return "; that was mostly its first task, when a site encodes its images" if is_start else ""
    return f"; it usually takes {task_time(pace.task_s)} per task, and the others {task_time(median_low(others))}"


def find_hold(events: Sequence[Event], evaluations: Evaluations) -> Hold | None:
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


def hold_sentences(hold: Hold | None, *, has_finished: bool) -> Iterator[str]:
    """Say when the early model came, and how much later the final one."""
    if hold is None:
        return
    who, later = listed(hold.sites, MOST_SENTENCES), duration(hold.later_s)
    early = f"early model without {who} after {duration(hold.model_s)} (version {hold.version})"
    if hold.came and has_finished:
        whom = "" if hold.came == hold.sites else f" with {listed(hold.came, MOST_SENTENCES)}"
        yield f"{early}; final model{whom} {later} later"
    else:
        yield f"{early}; the run ended {later} later{'' if hold.came else f', still without {who}'}"
