"""Shows on stderr how a run progresses: in a live panel on a terminal, elsewhere with a line per version."""

import threading
import time
from collections import Counter
from collections.abc import Sequence
from itertools import accumulate

from rich.console import Console, Group
from rich.progress_bar import ProgressBar
from rich.table import Table
from rich.text import Text

from quorate.orchestrator.formatting import counted, percent, plain, print_lines
from quorate.orchestrator.status_line import LiveDisplay
from quorate.schemas.evaluations import Evaluations, mean
from quorate.schemas.experiment import Experiment
from quorate.schemas.messages import ALL
from quorate.schemas.privacy import PrivacySpent
from quorate.schemas.run_records import Event
from quorate.workers.data.encoding_progress import EncodingRate, Step

SHOWN_REPEATS = 3
"""How many events in a row with the same reason get a line each. The others are only counted."""

CURRENT_S = 3.0
"""How long a `waiting` event stays true. The loop repeats it about once a second."""


class ProgressDisplay(LiveDisplay):
    """The progress of one run. Call `watch` with every event."""

    def __init__(self, experiment: Experiment, run: str, console: Console, versions: int) -> None:
        self.experiment, self.run, self.versions = experiment, run, versions
        self.version = 0
        self.round_counts: Counter[str] = Counter()
        self.total_counts: Counter[str] = Counter()
        self.evaluations = Evaluations()
        self.shown_accuracies: set[int] = set()
        self.at, self.started_at, self.is_virtual = 0.0, 0.0, True
        self.last_event = time.monotonic()
        self.loads, self.is_store_away = 0, False
        self.problem: tuple[str, int, str] | None = None
        self.repeats = 0
        self.rate, self.encoding = EncodingRate(), ""
        self.waiting, self.waiting_since, self.waiting_until = "", float("-inf"), 0.0
        self.lock = threading.RLock()  # the panel and the reminder run in threads of their own
        self.panel = Group()
        super().__init__(console)  # last, because it renders the first panel

    def __exit__(self, *error: object) -> None:
        with self.lock:
            self._print_repeats()
        super().__exit__(*error)

    def watch(self, event: Event) -> None:
        """Take in the next event."""
        with self.lock:
            if event.event == "waiting":
                self._waiting(event)
            elif event.event == "answered" and event.facts.get("task", "").startswith("v0-encode-"):
                self.rate.encoded += event.facts["encodes"]
                self.encoding = f"the workers are encoding images: {self.rate.encoded:,} so far"
            else:
                self._show(event)

    def encoded(self, step: Step) -> None:
        """Show that this process encodes images: in the panel, or with a line every few seconds."""
        with self.lock:
            self.rate.add(step)
            self.encoding = f"encoding images: {self.rate.encoded:,} so far, {self.rate.per_second:.0f} per second"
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
            print_lines(self.console, plain(self._activity() or working))

    # --- events

    def _show(self, event: Event) -> None:
        self.at, self.encoding, self.last_event = event.at, "", time.monotonic()
        self.total_counts[event.event] += 1
        self.round_counts[event.event] += 1
        self.evaluations.add(event)
        match event.event:
            case "started":
                self._started(event)
            case "described":
                self._described(event)
            case "continued":
                self._print(f"starting with version {event.facts['version']} of run {event.facts['run']}")
            case "extended":
                self._print(f"v{event.version:<3} going on to version {event.facts['versions']}")
            case "joined":
                names = ", ".join([*event.facts["clients"], *event.facts["held_out"]])
                self._print(f"v{event.version:<3} {event.facts['site']} joined: {names}")
            case "loaded":
                self._loaded(event)
            case "away":
                if not self.is_store_away:
                    self._print(f"v{event.version:<3} waiting for a store: {event.facts['reason'][:200]}", always=True)
                self.is_store_away = True
            case "warned":
                self._print(f"warning: {event.facts['reason']}")
            case "closed":
                self._closed(event)
            case "evaluated":
                self._evaluated(event.version)
            case "retried" | "resent" | "rejected" | "lost" | "unevaluated" | "refused":
                self._problem(event)

    def _waiting(self, event: Event) -> None:
        names = self._fitting(event.facts["who"])
        more = event.facts["more"] + len(event.facts["who"]) - len(names)
        self.waiting = ", ".join(names) + (f" and {more} more" if more else "")
        self.waiting_since = time.monotonic()
        self.waiting_until = self.waiting_since + event.facts["left_s"]

    def _started(self, event: Event) -> None:
        self.started_at, self.is_virtual = event.at, event.facts.get("virtual", True)
        e = self.experiment
        params = e.model.backbone.params
        backbone = params.get("repo") or f"{e.model.backbone.name} {params.get('model') or ''}".strip()
        asked = f"{self._names(e.sites, 'sites')} (for at most {e.start_s:g} s)" if e.sites else "the owners"
        self._print(f"run {self.run}: {e.method.name} on {backbone}, seed {e.seed}; asking {asked} what data they have")

    def _described(self, event: Event) -> None:
        facts, clients = event.facts, event.facts["clients"]
        images = sum(sum(split.values()) for split in clients.values())
        held_out = f"; held out: {', '.join(facts['held_out'])}" if facts["held_out"] else ""
        self._print(
            f"{counted(len(clients), 'client')} with {counted(images, 'image')}, "
            f"{counted(len(facts['classes']), 'class') if facts['classes'] else 'captions'}{held_out}"
        )
        if self.experiment.simulate and self.experiment.simulate.dropout:
            self._print("simulated: some clients do not answer, so some updates are lost on purpose")
        for part, effect in (("train", "no training images, not asked"), ("test", "no test images, accuracy unknown")):
            if without := sorted(c for c, split in clients.items() if not split[part]):
                self._print(f"{effect}: {', '.join(without)}")
        for part, names in facts.get("unknown", {}).items():
            self._print(f"simulate.{part} names unknown clients: {self._names(names)}")
        if missing := facts.get("missing"):
            self._print(f"starting without {', '.join(missing)}: no answer yet, can join later")
        for site, count in facts.get("skipped", {}).items():
            self._print(f"{site} skipped {counted(count, 'file')} that cannot be read as images")

    def _loaded(self, event: Event) -> None:
        self.version, self.loads = event.version, self.loads + 1
        if event.version > 0 or self.loads > 1:  # a new run has nothing to resume
            back = "the stores are back: " if self.is_store_away else ""
            self._print(f"v{event.version:<3} {back}resuming from this version", always=self.is_store_away)
        self.is_store_away = False

    def _closed(self, event: Event) -> None:
        self.version = event.version
        without = self._names(event.facts["without"])
        group = event.facts.get("group", ALL)
        line = f"v{event.version:<3} {event.facts['counted']:>3} counted ({event.facts['late']} late)"
        line += "" if group == ALL else f" of {group}"
        line += f"  t={event.at - self.started_at:.1f} s" if event.at > self.started_at else ""  # no simulated time
        line += f"  epsilon {PrivacySpent(**event.facts['privacy']).rounded:g}" if "privacy" in event.facts else ""
        line += f"  without {without}" if without else ""
        self._print(line)
        self.round_counts.clear()

    def _evaluated(self, version: int) -> None:
        """Print the accuracy of a version once all clients with test images have evaluated it."""
        accuracies = self.evaluations.accuracies[version]
        tested = {client for client, split in self.evaluations.clients.items() if split["test"]}
        if version in self.shown_accuracies or not tested or any(accuracies.get(client) is None for client in tested):
            return
        # Version 0 is a new adapter, which may be a little less accurate than CLIP without it.
        zero_shot = [a for client, a in self.evaluations.zero_shot.items() if client in tested]
        compared = f"; zero-shot {percent(mean(zero_shot))}" if zero_shot and not self.shown_accuracies else ""
        self.shown_accuracies.add(version)
        self._print(f"v{version:<3} accuracy {self._accuracy(version)}{compared}")

    def _problem(self, event: Event) -> None:
        """Print what went wrong. Of many events in a row with the same reason, print the first few and a number."""
        reason = event.facts.get("reason", f"{event.facts.get('accepted', 0)} updates at the deadline, asking again")
        version = event.version
        if event.event not in ("unevaluated", "refused"):  # it happened in the open round, which makes the next version
            version = min(version + 1, max(self.versions, 1))
        problem = (event.event, version, reason)
        if problem != self.problem:
            self._print_repeats()
        self.problem, self.repeats = problem, self.repeats + 1
        if self.repeats <= SHOWN_REPEATS:
            who = event.client or event.facts.get("task") or event.facts.get("site", "")
            detail = event.facts.get("detail", "")
            self._print_line(f"v{version:<3} {event.event} {who}: {reason}" + (f" ({detail[:200]})" if detail else ""))

    # --- lines

    def _print(self, text: str, *, always: bool = False) -> None:
        """Print a line, after the number of repeated problems. always: also on a quiet console."""
        self._print_repeats()
        quiet, self.console.quiet = self.console.quiet, self.console.quiet and not always
        self._print_line(text)
        self.console.quiet = quiet

    def _print_repeats(self) -> None:
        if self.problem is not None and self.repeats > SHOWN_REPEATS:
            event, version, reason = self.problem
            self._print_line(f"v{version:<3} {event} {self.repeats - SHOWN_REPEATS} more: {reason}")
        self.problem, self.repeats = None, 0

    def _print_line(self, text: str) -> None:
        self.restart_silence()
        print_lines(self.console, plain(text), wrap=self.console.is_terminal)

    def _activity(self) -> str:
        """Whom the run waits for and how much longer at most, or that images are being encoded."""
        now = time.monotonic()
        if self.waiting and now - self.waiting_since < CURRENT_S:
            return f"waiting for {self.waiting}, at most {max(0.0, self.waiting_until - now):.0f} s more"
        return self.encoding

    def _accuracy(self, version: int) -> str:
        known = self.evaluations.at(version).clients.values()
        return f"mean {percent(mean(known))}, worst {percent(min(known))}" if known else "not yet known"

    def _names(self, names: Sequence[str], kind: str = "clients") -> str:
        """The names, or only their number if they would fill more than a line of the terminal."""
        text = ", ".join(names)
        return text if not self.live or len(text) < self.console.width - 50 else f"{len(names)} {kind}"

    def _fitting(self, names: Sequence[str]) -> Sequence[str]:
        """As many names as fit into two lines of the terminal, but at least one."""
        room = 2 * self.console.width - 50
        ends = accumulate(len(name) + len(", ") for name in names)
        return names[: max(1, sum(end < room for end in ends))] if self.live else names

    # --- the panel

    def _draw_panel(self) -> Group:
        quorum = self.experiment.rounds.quorum
        arrived = self.round_counts["accepted"] + self.round_counts["late"]
        bars = Table.grid(padding=(0, 2))
        for name, done, wanted in (("versions", self.version, self.versions), ("quorum", arrived, quorum)):
            bars.add_row(name, ProgressBar(wanted or 1, min(done, wanted), width=40), f"{done}/{wanted}")
        counts = "   ".join(f"{name} {self.total_counts[name]}" for name in ("late", "rejected", "lost"))
        passed = 0.0 if self.is_virtual else time.monotonic() - self.last_event  # real time passes between events too
        numbers = f"{counts}   t={self.at - self.started_at + passed:.1f} s"
        shown = max(self.evaluations.accuracies, default=0)
        activity = self._activity() or f"accuracy v{shown}: {self._accuracy(shown)}"
        return Group(Text(f"run {self.run}"), bars, Text(numbers), Text(plain(activity)))
