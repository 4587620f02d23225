"""Shows on stderr how a run progresses: in a live panel on a terminal, elsewhere with a line now and then."""

import threading
import time
from collections import defaultdict
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from contextvars import ContextVar
from itertools import accumulate
from math import ceil

from rich.console import Console, Group
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from quorate.data.encoding.encoding_progress import EncodingRate, Step
from quorate.infra import activity
from quorate.infra.terminal.formatting import counted, duration, listed, percent, plain, print_lines
from quorate.infra.terminal.status_line import LiveDisplay
from quorate.orchestrator.monitoring.time_left import TimeLeft, versions_after
from quorate.protection.choice import promise_of
from quorate.schemas import events
from quorate.schemas._site_classes import overview
from quorate.schemas.advice import Command
from quorate.schemas.base import Facts, set_to
from quorate.schemas.causes import Cause, Stop
from quorate.schemas.early_model import EarlyModel
from quorate.schemas.events import DeliveredEvent, DescribedEvent
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.evaluations import Evaluations
from quorate.schemas.from_events.headline import plain_headline_at
from quorate.schemas.from_events.protection import why_all_wait
from quorate.schemas.from_events.short_names import short_names, shortened
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.from_events.version_scores import newest_scores, scores_of
from quorate.schemas.messages import ALL, Split
from quorate.schemas.run_records import Event
from quorate.schemas.scores.headline import Headline
from quorate.schemas.waiting import KEY_HOLDER, WaitingEvent, held_model, way_out

SHOWN_REPEATS = 3
"""How many different reasons for rejected or lost updates get a line each. The others are only counted."""
ROUTINE = (Cause.OVERDUE, Cause.TOO_STALE, Cause.MOVED, Cause.RUN_ON_HOLD, "counted", "run over", "started anew")
"""Causes that are part of asynchronous training. Such updates are only counted."""

CURRENT_S = 3.0
"""How long a `waiting` event stays true. The loop repeats it about once a second."""
STEPS, STEP_S = 10, 60.0
"""Without a panel, a version gets a line after each tenth of the run, or after so many seconds without one."""
SITES_EVERY_S = 30.0
"""Without a panel, a line says so often what the sites do, if that has changed."""
_MOST_PASSING = 6
"""The last lines that the panel shows above its bars, below the first warnings."""

_SUMMARY_FOLLOWS = ContextVar("summary_follows", default=False)

PATIENCE = 2
"""So many versions later, the scores of a version get their line even if some owners are missing from them."""


def _figures(headline: Headline, worst: float | None, left_out: Sequence[str]) -> str:
    lowest = f", worst owner {percent(worst)}" if headline.score else ""
    lacking = f", not counting {listed(left_out, 3)}" if left_out else ""
    within = " within the owners" if headline.score and headline.measure == "recall" else ""
    return f"{headline}{within}{lowest}{lacking}"


class ScoreLines:
    """Makes each line about scores once.

    shown: the versions that had their last line. seen: those that had any chance of one.
    """

    def __init__(self, evaluations: Evaluations) -> None:
        self.evaluations, self.shown, self.seen = evaluations, set[int](), set[int]()

    def complete(self, version: int) -> Iterator[str]:
        """Yield the line of a version once all owners with test images have evaluated it."""
        accuracies = self.evaluations.accuracies[version]
        tested = {client for client, split in self.evaluations.clients.items() if Split.model_validate(split).tested}
        if version in self.shown or not tested or any(accuracies.get(client) is None for client in tested):
            return
        # Version 0 is a new adapter, which may be a little less accurate than CLIP without it.
        zero_shot = None if self.shown else plain_headline_at(self.evaluations, version, within_owners=True).zero_shot
        compared = "" if zero_shot is None else f"; zero-shot {percent(zero_shot)}"
        self.shown.add(version)
        yield from (line + compared for line in self._line(version))

    def overdue(self, version: int) -> Iterator[tuple[int, str]]:
        """Yield the versions well before this one that have had no line, each with the scores that it has."""
        for earlier in sorted(self.evaluations.accuracies.keys() - self.shown - self.seen):
            if earlier <= version - PATIENCE:
                self.seen.add(earlier)
                yield from ((earlier, line) for line in self._line(earlier))

    def delivered(self, version: int, facts: DeliveredEvent) -> Iterator[str]:
        """Yield the line of the last version, whose scores come ahead of the verdict."""
        if facts.mean is not None and version not in self.shown:
            self.shown.add(version)
            measure = facts.headline.name if facts.headline.is_balanced else facts.measure
            yield f"{measure} {_figures(facts.headline, facts.worst, facts.left_out)}"

    def status(self) -> str:
        """Return the newest scores, for the panel."""
        if found := newest_scores(self.evaluations):
            figures = _figures(found.headline, found.worst, found.left_out)
            return f"{found.measure} of version {found.version}: {figures}"
        return f"accuracy of version {max(self.evaluations.accuracies, default=0)}: not yet known"

    def _line(self, version: int) -> Iterator[str]:
        if found := scores_of(self.evaluations, version):
            yield f"{found.measure} {_figures(found.headline, found.worst, found.left_out)}"


def ready_to_use(model: str) -> str:
    """Return the words for a delivered model. model: the run, with or without a version."""
    return "ready to use, as in " + Command("predict", model, "NEW_IMAGES").quoted


def early_model_line(run: str, model: EarlyModel | None, expected: Sequence[str]) -> str:
    """Return the line for a model that is delivered while the run waits for the expected sites.

    model: None if all of them have been in the rounds. The command has no version, which the store may not keep.
    """
    said = [ready_to_use(run), str(model or "")]
    if away := [site for site in expected if not model or site not in model.lacks]:
        said.append(f"it lacks the latest updates of {listed(away)}, for which the run waits")
    return "; ".join(filter(None, said))


class EncodingCount:
    """Says how many images this process has encoded, of how many, and how long the rest takes.

    A cache may hold some of the remaining images, so the time left is an upper estimate.
    has_captions: each image counts again for its captions.
    """

    def __init__(self, *, has_captions: bool = False) -> None:
        self._what, self._passes = ("images and captions", 2) if has_captions else ("images", 1)
        self._total, self._done, self._rate = 0, 0, EncodingRate()

    def expect(self, described: DescribedEvent) -> None:
        """Learn how many images the clients have."""
        self._total += self._passes * sum(Split.model_validate(split).images for split in described.clients.values())

    def after_step(self, step: Step) -> str:
        """The line after some more images."""
        self._rate.add(step)
        self._done += step.cached + step.encoded
        self._total = max(self._total, self._done + step.left)  # held-out images are not announced
        line, left = f"encoding {self._what}: {self._done:,} of {self._total:,}", self._total - self._done
        per_second = self._rate.per_second
        return f"{line}, up to {duration(left / per_second)} left" if left and per_second else line


def before_summary() -> AbstractContextManager[None]:
    """The caller prints the summary of a run after the block. So a terminal keeps no line that the summary replaces."""
    return set_to(_SUMMARY_FOLLOWS, True)


def backbone_name(experiment: Experiment) -> str:
    """The backbone as its user knows it, without a revision."""
    backbone = experiment.model.backbone
    repo = str(backbone.params.get("repo") or "").partition("@")[0]
    return repo or f"{backbone.name} {backbone.params.get('model') or ''}".strip()


class ProgressDisplay(LiveDisplay):
    """The progress of one run. Call `watch` with every event. verbose: print a line for every version and problem."""

    def __init__(
        self, experiment: Experiment, run: str, console: Console, versions: int, *, verbose: bool = False
    ) -> None:
        self.experiment, self.run, self.versions, self.verbose = experiment, run, versions, verbose
        self.totals, self.arrived, self.spent = Totals(), 0, ""
        self.scores, self.explained = ScoreLines(self.totals.evaluations), set[str]()
        self.shown_reasons: dict[str, set[str]] = defaultdict(set)
        self.excuses: dict[str, str] = {}  # what sites last gave as their reason not to work
        self.at, self.away = 0.0, ""
        self.offline: set[str] = set()
        self.last_event = self.printed_at = time.monotonic()
        self.rate, self.encoding = EncodingRate(), ""
        self.encoding_line = EncodingCount(has_captions=experiment.objective == "captions")
        self.waiting, self.waiting_since = WaitingEvent(), float("-inf")
        self.told, self.told_at, self.is_on_hold = "", self.last_event, False
        self.lock = threading.RLock()  # the panel and the reminder run in threads of their own
        self.panel, self.time_left = Group(), TimeLeft()
        self.short_names: dict[str, str] = {}
        self.passing: list[str] = []
        self.is_brief = _SUMMARY_FOLLOWS.get() and not verbose
        super().__init__(console)  # last, because it renders the first panel

    def __exit__(self, *error: object) -> None:
        super().__exit__(*error)
        if self.totals.finished is None:  # no summary follows, so nothing may be lost
            for line in self.passing:
                print_lines(self.console, line, wrap=True)

    @property
    def version(self) -> int:
        """The last version that was made."""
        return self.totals.version

    def watch(self, event: Event) -> None:
        """Take in the next event."""
        with self.lock:
            self.versions = versions_after(event, self.experiment.rounds.versions) or self.versions
            match facts := self.totals.add(event):
                case WaitingEvent():
                    self._waiting(facts)
                case _:
                    self.at, self.encoding, self.last_event = event.at, "", time.monotonic()
                    self._show(event, facts)

    def encoded(self, step: Step) -> None:
        """Show that this process encodes images: in the panel, or with a line every few seconds."""
        with self.lock:
            self.rate.add(step)
            self.encoding = self.encoding_line.after_step(step)
            if self.rate.is_due():
                if not self.live:
                    self._print(self.encoding)
                self.rate.reported()

    def render(self) -> Group:
        """The current panel, or the previous one while another thread prints a line, because printing waits for it."""
        if self.lock.acquire(blocking=False):
            try:
                self.panel = self._draw_panel()
            finally:
                self.lock.release()
        return self.panel

    def remind(self) -> None:
        """Print whom the run waits for, or what it works on."""
        with self.lock:
            working = f"still working on version {min(self.version + 1, self.versions)}"
            if self.is_on_hold:
                working = f"still at version {self.version}, where the run went on hold"
            self.told, self.told_at = self._news(), time.monotonic()
            print_lines(self.console, self._shown(self._activity() or working))

    # --- events

    def _show(self, event: Event, facts: Facts) -> None:
        match facts:
            case events.AcceptedEvent():
                self.arrived += 1
            case events.StartedEvent():
                self._started(facts)
            case events.DescribedEvent():
                self.encoding_line.expect(facts)
                self._described(facts)
            case events.LoadedEvent():
                self._loaded()
            case events.AwayEvent() if not self.away:
                self.away = facts.store if facts.store == KEY_HOLDER else "a store"
                self._print(f"{self._label(event.version)} waiting for {self.away}: {facts.reason[:200]}", always=True)
            case events.ClosedEvent():
                self._closed(event, facts)
            case events.EvaluatedEvent():
                for line in self.scores.complete(event.version):
                    self._tell(f"{self._label(event.version)} {line}")
            case events.DeliveredEvent():
                self._delivered(event.version, facts)
            case events.RejectedEvent() | events.LostEvent() | events.UnevaluatedEvent() | events.ResentEvent():
                self._problem(event, facts)
            case events.FinishedEvent():
                self._finished()
            case _:
                self._announce(event, facts)

    def _announce(self, event: Event, facts: Facts) -> None:
        """Print what has changed for the run."""
        version = self._label(event.version)
        match facts:
            case events.WarnedEvent():
                self._print_once("warned", facts.reason, f"warning: {facts.reason}")
            case events.NotedEvent():
                self._print(facts.text)
            case events.ContinuedEvent():
                self._tell(f"starting with version {facts.version} of run {facts.run}")
            case events.ExtendedEvent():
                self._tell(f"{version} going on to version {max(facts.versions, self.versions)}")
            case events.StoppedEvent():
                self._stopped(event.version, facts)
            case events.RetriedEvent():
                line = f"{self._open_version(event)} {counted(facts.accepted, 'update')} at the deadline, asking again"
                self._print_once("retried", "", line)
            case _:
                self._announce_site(event, facts)

    def _announce_site(self, event: Event, facts: Facts) -> None:
        """Print what has changed for a site."""
        version = self._label(event.version)
        match facts:
            case events.DeferredEvent():
                self._tell(facts.line)
            case events.InvitedEvent():
                self._tell(f"{version} asking {self._names(facts.sites, 'sites')} to join")
            case events.JoinedEvent():
                owners = [*facts.clients, *facts.held_out]
                named = "" if owners == [facts.site] else f": {self._names(owners)}"
                self._tell(f"{version} {facts.site} joined{named}")
            case events.RefusedEvent(site=site, reason=reason) | events.PostponedEvent(site=site, reason=reason):
                status = "does not take part" if event.event == "refused" else "is not ready"
                line = f"{site or 'the pool'} {status}: {reason}"
                self._print_once("site", line, f"{version} {line}")
                self.excuses[site] = reason
                self.explained.add(reason)  # the updates that are lost with it need no line
            case events.PausedEvent():
                self._paused(event, facts)
            case events.OfflineEvent() | events.OnlineEvent():
                (self.offline.add if event.event == "offline" else self.offline.discard)(facts.site)
                said = "gets more time, because another site is back" if event.facts.get("is_assumed") else ""
                self._tell(f"{version} {facts.site} {said or f'is {event.event}'}")
            case events.ResumedEvent():
                self._tell(f"{version} going on after a pause of {duration(facts.seconds)}")

    def _paused(self, event: Event, facts: events.PausedEvent) -> None:
        has_begun = self.totals.counts["described"]
        self._tell(f"{self._open_version(event) if has_begun else self._label(event.version)} paused: {facts.reason}")
        if why := why_all_wait(self.experiment.model_dump(), self.totals.evaluations):
            self._print_once("paused", why, why)
        self._tell(way_out(self.run, event.version, self.totals.evaluations.early_start.first_version))

    def _waiting(self, facts: WaitingEvent) -> None:
        for site, trouble in facts.troubles.items():  # the journal records a failure at the start only after the wait
            line = f"{site} does not take part: {trouble.reason}"
            if trouble.kind == "refusal" and line not in self.shown_reasons["site"]:  # also with --verbose
                self._print_once("site", line, f"{self._label(self.version)} {line}")
        names = self._fitting(facts.who)
        more = facts.more + len(facts.who) - len(names)
        self.waiting = facts.model_copy(update={"who": names, "more": more})
        self.waiting_since = time.monotonic()
        is_long = facts.joining or (not facts.has_limit and not facts.blocked)
        is_due = self.waiting_since >= self.told_at + SITES_EVERY_S and self._news() not in ("", self.told)
        if is_long and is_due and not self.live:
            self.remind()

    def _news(self) -> str:
        """The waiting line without its limit, which changes all the time."""
        return self.waiting.model_copy(update={"has_limit": False}).line()

    def _started(self, facts: events.StartedEvent) -> None:
        e = self.experiment
        self._tell(f"run {self.run}: {e.method.name} on {backbone_name(e)}, seed {e.seed}")
        if promise := promise_of(facts):
            self._tell(promise)
        if e.sites:
            self._tell(f"asking {self._names(e.sites, 'sites')} what data they have")

    def _described(self, facts: events.DescribedEvent) -> None:
        data = self.experiment.model_dump()["data"]
        self.short_names = short_names(data, facts.clients, facts.held_out, facts.classes or ())
        splits = {client: Split.model_validate(split) for client, split in facts.clients.items()}
        known = {client: split for client, split in splits.items() if not split.uncounted}
        images = f" with {counted(sum(split.images for split in known.values()), 'image')}" if known == splits else ""
        held_out = f"; held out: {', '.join(facts.held_out)}" if facts.held_out else ""
        self._tell(
            f"{counted(len(facts.clients), 'owner')}{images}, "
            f"{counted(len(facts.classes), 'class') if facts.classes else 'captions'}{held_out}"
        )
        for line in overview(facts.site_classes):
            self._tell(line)
        if self.experiment.simulate and self.experiment.simulate.dropout:
            self._tell("simulated: some owners do not answer, so some updates are lost on purpose")
        effects = {} if self.experiment.evaluate.all_images else {"train": "no training images, not asked"}
        for part, effect in (effects | {"tested": "no test images, accuracy unknown"}).items():
            if without := sorted(c for c, split in known.items() if not getattr(split, part)):
                self._print(f"{effect}: {', '.join(without)}")
        for part, names in facts.unknown.items():
            self._print(f"simulate.{part} names unknown owners: {self._names(names)}")
        later = "cannot train in this run" if facts.same_members else "can join later"
        if silent := [site for site in facts.missing if site not in self.excuses]:
            self._print(f"starting without {', '.join(silent)}: no answer yet, {later}")
        for site in filter(self.excuses.__contains__, facts.missing):
            self._print(f"starting without {site}, which {later}: {self.excuses[site]}")
        for site, count in facts.skipped.items():
            self._tell(f"{site} skipped {counted(count, 'file')} that cannot be read as images")

    def _loaded(self) -> None:
        if self.version > 0 or self.totals.counts["loaded"] > 1:  # a new run has nothing to resume
            back = {"": "", "a store": "the stores are back: "}.get(self.away, f"the wait for {self.away} is over: ")
            self._print(f"{self._label(self.version)} {back}resuming from this version", always=bool(self.away))
        self.away, self.time_left, self.waiting = "", TimeLeft(), WaitingEvent()

    def _closed(self, event: Event, facts: events.ClosedEvent) -> None:
        self.time_left.note_version(event.wall, follows_break=self.is_on_hold, starts_anew=facts.starts_anew)
        self.waiting, self.is_on_hold = self.waiting.lasting(), False
        if not self.waiting.joining:  # short rounds need no line about their sites
            self.told_at = time.monotonic()
        self.arrived, self.spent = 0, f"  epsilon {facts.privacy.rounded:g}" if facts.privacy else ""
        is_due = not self.version % ceil(max(self.versions, 1) / STEPS) or time.monotonic() > self.printed_at + STEP_S
        self.restart_silence()  # a run that makes versions needs no reminder
        for version, scores in self.scores.overdue(self.version):
            self._tell(f"{self._label(version)} {scores}")
        if facts.starts_anew:
            self._tell(f"{self._label(self.version)} {events.STARTS_ANEW}, up to version {self.versions}")
        elif self.verbose:
            group = "" if facts.group == ALL else f" of {facts.group}"
            without = f"  without {self._names(facts.without)}" if facts.without else ""
            line = f"{self._label(self.version)} {facts.counted:>3} counted ({facts.late} late){group}"
            self._print(f"{line}{self._used()}{without}")
        elif is_due and not self.live and self.version < self.versions:
            self._print_progress()

    def _finished(self) -> None:
        self.waiting = WaitingEvent()
        if self.totals.counts["asked"]:
            self._print_progress()
        if missing := self.totals.counts["unevaluated"]:
            self._print(f"{counted(missing, 'evaluation')} did not arrive")
        for warning in self.totals.final_warnings():
            self._tell(f"warning: {warning}")

    def _stopped(self, version: int, facts: events.StoppedEvent) -> None:
        self.is_on_hold = facts.cause == Stop.ON_HOLD
        if self.is_on_hold:
            model = held_model(is_protected=bool(self.experiment.privacy or self.experiment.secure_aggregation))
            self._tell(f"{self._label(version)} scoring this version as {model}, while {self._absences()}")
        else:
            self._tell(f"{self._label(version)} this is the last version, because {facts.reason}")
            self.versions = version

    def _absences(self) -> str:
        """Why the run is on hold, such as `south is offline`."""
        start = self.totals.evaluations.early_start
        late = set(start.deferred.sites).difference(start.joined) or self.totals.evaluations.silent_sites()
        said = [
            f"{self._names(sorted(sites), 'sites')} {'are' if len(sites) > 1 else 'is'} {status}"
            for status, sites in (("offline", self.offline), ("not ready", late - self.offline))
            if sites
        ]
        return " and ".join(said) or "the run waits for a site"

    def _delivered(self, version: int, facts: events.DeliveredEvent) -> None:
        label, model = self._label(version), self.totals.evaluations.early_start.model_at(version)
        if model and set(model.lacks).isdisjoint(facts.expected):  # a resumed loop does not say who has joined
            model = None
        left_out = sorted({*facts.left_out, *(model.lacks if model else ()), *self.totals.evaluations.silent_sites()})
        for line in self.scores.delivered(version, facts.model_copy(update={"left_out": left_out})):
            self._tell(f"{label} {line}")
        if facts.expected:
            self._tell(f"{label} {early_model_line(self.run, model, facts.expected)}")
        else:
            ready = ready_to_use(f"{self.run}@{version}")
            self._tell(f"{label} {ready}, while the owners fit their own models to compare")

    def _problem(self, event: Event, facts: events.Problem) -> None:
        """Print what went wrong, if it is no routine and one of the first few reasons of its kind."""
        is_routine = facts.cause in ROUTINE or facts.reason in self.explained or isinstance(facts, events.ResentEvent)
        if self.verbose or (not is_routine and len(self.shown_reasons[event.event]) < SHOWN_REPEATS):
            is_old = isinstance(facts, events.LostEvent) and event.facts.get("base", event.version) < event.version
            may_be_last = is_old or self.is_on_hold or isinstance(facts, events.UnevaluatedEvent)
            version = self._label(event.version) if may_be_last else self._open_version(event)
            detail = f" ({facts.detail[:200]})" if facts.detail else ""
            line = f"{version} {event.event} {event.client or facts.task}: {facts.reason}{detail}"
            self._print_once(event.event, facts.reason, line, stays=True)

    # --- lines

    def _shown(self, text: str) -> str:
        return plain(shortened(text, self.short_names))

    def _print(self, text: str, *, always: bool = False) -> None:
        """Print a line. always: also on a quiet console."""
        quiet, self.console.quiet = self.console.quiet, self.console.quiet and not always
        self.restart_silence()
        self.printed_at = self.silent_since
        print_lines(self.console, self._shown(text), wrap=self.console.is_terminal)
        self.console.quiet = quiet

    def _tell(self, text: str) -> None:
        """Print a line that the summary replaces. If one follows on a terminal, only the panel shows the line."""
        if self.live and self.is_brief:
            self.passing.append(self._shown(text))
        else:
            self._print(text)

    def _print_once(self, kind: str, reason: str, text: str, *, stays: bool = False) -> None:
        if self.verbose or reason not in self.shown_reasons[kind]:
            self.shown_reasons[kind].add(reason)
            (self._print if stays else self._tell)(text)

    def _print_progress(self) -> None:
        first = self.totals.evaluations.early_start.first_version
        of = f"of {self.versions}" + (f" ({self.versions - first} from the new start at {first})" if first else "")
        if self.verbose:
            self._tell(f"v{self.version:<3} {of}  {self._counts()}{self._used()}")
        else:
            self._tell(f"version {self.version} {of}  {(self._counts() + self._used()).strip()}".strip())

    def _label(self, version: int) -> str:
        """How a line about a version begins."""
        return f"v{version:<3}" if self.verbose else f"version {version}:"

    def _open_version(self, event: Event) -> str:
        """The version that the round of an event makes."""
        return self._label(min(event.version + 1, max(self.versions, 1)))

    def _counts(self) -> str:
        """The updates that did not count in time. Without --verbose, only if there are any."""
        counts = {name: self.totals.counts[name] for name in ("late", "rejected", "lost")}
        said = ", ".join(f"{count:,} {name}" for name, count in counts.items())
        return f"updates: {said}" if self.verbose or any(counts.values()) else ""

    def _used(self, passed: float = 0.0) -> str:
        """The time of the run, unless it is simulated as none, the spent privacy budget, and the time left."""
        seconds = self.at - self.totals.started_at + passed
        is_unknown = self.totals.finished or self.is_on_hold or self.experiment.rounds.tolerance  # it may settle
        left = "" if is_unknown else self.time_left.text(self.versions - self.version, time.time())
        return (f"  t={seconds:.1f} s" if seconds > 0 else "") + self.spent + (left and f"  {left}")

    def _activity(self) -> str:
        """Whom the run waits for and what the sites do, or what this process has been busy with for a while."""
        now, waiting = time.monotonic(), self.waiting
        age_s = now - self.waiting_since
        if age_s >= CURRENT_S and not waiting.blocked:
            waiting = waiting.lasting()
        if self.experiment.rounds.task_s and not waiting.way_out:  # a task's hours say nothing about the wait
            waiting = waiting.model_copy(update={"has_limit": False})
        if line := waiting.after(age_s).line():
            return line
        busy = activity.current() if now - self.last_event >= CURRENT_S else None
        return self.encoding if not busy or busy.work == "encoding images" else f"working: {busy}"

    def _names(self, names: Sequence[str], kind: str = "owners") -> str:
        """The names, or only their number if they would fill more than a line of the terminal."""
        text = ", ".join(names)
        return text if not self.live or len(text) < self.console.width - 50 else f"{len(names)} {kind}"

    def _fitting(self, names: Sequence[str]) -> Sequence[str]:
        """As many names as fit into two lines of the terminal, but at least one."""
        room = 2 * self.console.width - 50
        ends = accumulate(len(name) + len(", ") for name in names)
        return names[: max(1, sum(end < room for end in ends))] if self.live else names

    # --- the panel

    def _needed_updates(self) -> int:
        """The quorum, or more if the round stays open for certain owners. It needs no more than all."""
        waiting = self.waiting
        awaited = len(waiting.who) + waiting.more if waiting.reasons else 0
        needed = max(self.experiment.rounds.quorum, self.arrived + awaited)
        return min(needed, len(self.totals.evaluations.clients) or needed)

    def _draw_panel(self) -> Group:
        bars = Table.grid(padding=(0, 2))
        counts = (("versions", self.version, self.versions), ("updates", self.arrived, self._needed_updates()))
        for name, done, wanted in counts:
            bars.add_row(name, ProgressBar(wanted or 1, min(done, wanted), width=40), f"{done}/{wanted}")
        passed = 0.0 if self.totals.started.virtual else time.monotonic() - self.last_event  # also between events
        status = self._activity() or self.scores.status()
        warnings = [line for line in self.passing[:-_MOST_PASSING] if line.startswith("warning: ")]
        above = [*warnings[:SHOWN_REPEATS], *self.passing[-_MOST_PASSING:]] or [f"run {self.run}"]
        below = filter(None, ((self._counts() + self._used(passed)).strip(), self._shown(status)))
        return Group(*map(Text, above), bars, *map(Text, below))
