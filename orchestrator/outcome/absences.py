"""Who was missing in a run: finds them in its journal, and says so in words.

These are sites that never answered or missed many versions, owners that left or were asked and never aggregated, and
owners whose last scores did not arrive. Only new updates count, also with `keep_latest`. An owner is not missing if it
was not sampled, has no test images or withholds its scores. But if simulated owners come and go, one that was never
asked is missing: it may never have been there.
"""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from quorate.infra.terminal.formatting import counted, listed
from quorate.orchestrator.outcome import pace
from quorate.orchestrator.outcome.departures import Departures, consequences
from quorate.orchestrator.outcome.reviews import with_review
from quorate.orchestrator.storage.journal import read_ends, read_journal
from quorate.orchestrator.storage.run_folder import REPORT, read_report
from quorate.schemas import events as kinds
from quorate.schemas.base import Facts
from quorate.schemas.causes import Cause
from quorate.schemas.errors import ConfigError
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.report import Absence, Departure, Report
from quorate.schemas.run_records import Event

NOTABLE = 0.2
"""A site that misses a smaller share of the versions is not worth a word."""
MOST_NAMED = MOST_SENTENCES = 3


class _Turnout:
    """Counts versions: by group all that closed, and by owner those that it counted in, or missed.

    An owner misses the versions before it joins, and those that close while it owes an update. owing: its group.
    early: the versions up to the last hold. A deferred site has not missed them, because the run has waited for it.
    has_warned: the run has named its simulated owners that never counted.
    """

    def __init__(self, evaluations: Evaluations) -> None:
        self.evaluations = evaluations
        self.closed, self.counted, self.missed = Counter[str](), Counter[str](), Counter[str]()
        self.groups, self.owing = defaultdict[str, set[str]](set), dict[str, str]()
        self.joined: set[str] = set()
        self.early = 0
        self.has_warned = False
        presence = (evaluations.experiment.get("simulate") or {}).get("presence") or {}
        self.owners_come_and_go = presence.get("name", "always") != "always"

    def add(self, event: Event, facts: Facts) -> None:
        owner = str(event.client)
        match facts:
            case kinds.AskedEvent():
                self.groups[owner].add(facts.group)
                if not self.evaluations.takes_turns:
                    self.owing[owner] = facts.group
            case kinds.LostEvent() | kinds.RejectedEvent() if self.evaluations.takes_turns:
                self.owing[owner] = min(self.groups[owner], default=facts.group)
            case kinds.ClosedEvent(starts_anew=True):  # the model keeps nothing of the versions before
                self.closed, self.counted, self.missed, self.owing = Counter(), Counter(), Counter(), {}
                self.early = 0
            case kinds.StoppedEvent() if event.version in self.evaluations.early_start.held:
                self.early = self.closed.total()
            case kinds.ClosedEvent():
                owners = {name for name, _ in facts.updates} | facts.weights.keys()
                self.closed[facts.group] += 1
                self.counted.update(owners)
                self.owing = {name: group for name, group in self.owing.items() if name not in owners}
                self.missed.update(name for name, group in self.owing.items() if group == facts.group)
            case kinds.WarnedEvent(cause=Cause.UNHEARD):
                self.has_warned = True
            case kinds.JoinedEvent():
                excused = self.early if facts.site in self.evaluations.early_start.deferred.sites else 0
                self.missed.update(dict.fromkeys(facts.clients, self.closed.total() - excused))
                self.joined.update(facts.clients)

    def absence(self, name: str, left: Departure | None, *, unscored: bool, unready: bool) -> Absence | None:
        known, site, times = self.evaluations, self.evaluations.site_of(name), self.counted[name]
        versions = sum(self.closed[group] for group in self.groups[name]) or self.closed.total()
        if name in known.held_out or known.clients.get(name, {}).get("train") == 0:
            versions = 0
        is_silent = name not in known.clients and name not in known.held_out
        missed = min(self.missed[name], versions - times)
        has_gaps = missed > 0 and (not times or (site and missed / versions >= NOTABLE))
        came_too_late = (name in self.joined or self.owners_come_and_go) and versions and not times
        if not (is_silent or unscored or unready or has_gaps or came_too_late or left):
            return None
        refused = site in known.refused
        return Absence(
            name=name, site=site, counted=times, versions=versions, unscored=unscored, refused=refused, left=left,
            unready=unready and not refused, warned=self.has_warned and not (site or unscored or left),
        )  # fmt: skip


def find(events: Iterable[Event], evaluations: Evaluations, version: int) -> tuple[Absence, ...]:
    """Who is missing from a version or from its scores. evaluations: of these events. Raises ConfigError."""
    turnout, unscored = _Turnout(evaluations), set(evaluations.unscored(version))
    departures = Departures(evaluations, version)
    for event in events:
        departures.add(event, facts := kinds.facts_of(event))
        if event.event != "closed" or event.version <= version:
            turnout.add(event, facts)
    left, names = departures.find(), sorted({*evaluations.clients, *evaluations.silent_sites(), *unscored})
    lacks = evaluations.early_start.lacks(version) if version else ()
    unready = {name for name in evaluations.clients if evaluations.site_of(name) in lacks}
    found = (turnout.absence(n, left.get(n), unscored=n in unscored, unready=n in unready) for n in names)
    return tuple(filter(None, found))


def saved_report(folder: Path) -> Report:
    """The report in a run's folder, with `missing`, `pace` and `review` even if it lacks them. Raises ConfigError."""
    report = with_review(read_report(folder / REPORT), folder)
    with suppress(ConfigError):  # the report stands without its journal
        has_sites = kinds.first(read_ends(folder), kinds.StartedEvent).experiment.get("sites")
        has_unheard = any(not (entry.accepted or entry.late) for entry in report.ledger.values())
        may_lack_owners = has_sites or has_unheard or None in report.accuracy.final.values()
        if (may_lack_owners and not report.missing) or (has_sites and not report.pace):
            events = read_journal(folder)  # slow, so only where somebody may be missing or slow
            known = Evaluations(events)
            missing = report.missing or find(events, known, report.version)
            return report.model_copy(update={"missing": missing, "pace": report.pace or pace.find(events, known)})
    return report


def sentences(missing: Iterable[Absence], warnings: Sequence[str] = ()) -> Iterator[str]:
    """A few sentences, the gravest first. warnings: the run's, if they are shown too; they are not repeated."""
    by_fate = defaultdict[str, list[Absence]](list)
    for absence in sorted(missing, key=lambda a: (not a.never_counted, not _has_harmed(a), not a.unscored, a.counted)):
        is_told = absence.refused or absence.warned
        if not (warnings and is_told):
            by_fate[_fate(absence)].append(absence)
    for alike in list(by_fate.values())[:MOST_SENTENCES]:
        names = listed([absence.name for absence in alike], MOST_NAMED)
        yield f"{names} {_fate(alike[0], 'were' if alike[1:] else 'was')}"
    if more := sum(map(len, list(by_fate.values())[MOST_SENTENCES:])):
        yield f"{counted(more, 'more owner')} missed versions or scores"


def refusals(reasons: Mapping[str, str]) -> list[str]:
    """A sentence for each site that has refused, or that the run has refused."""
    return [f"{site} did not take part: {reason}" for site, reason in reasons.items()]


def not_counting(names: Sequence[str]) -> str:
    """What follows a mean that lacks these owners; empty if there are none."""
    return f", not counting {listed(names, MOST_NAMED)}" if names else ""


def footnote(run: str) -> str:
    """What the star at a run's mean stands for in a table of runs."""
    return f"* the mean of {run} is of fewer owners"


def _has_harmed(absence: Absence) -> bool:
    return bool(absence.left and (absence.left.fell or absence.left.at_risk))


def _fate(absence: Absence, was: str = "was") -> str:
    if absence.unready:
        return f"{was} not ready in time, and took no part"
    if not absence.versions:
        return f"{was} not scored" if absence.unscored else "took no part"
    said = f"counted in {absence.counted:,} of {counted(absence.versions, 'version')}"
    if absence.left:
        said += f", then left and {was} not scored" if absence.unscored else ", then left"
        return "; ".join((said, *consequences(absence.left)))
    if not absence.unscored:
        return said
    return f"{said}, {'and' if absence.counted < absence.versions else 'but'} {was} not scored"
