"""Adds up the events of a run, for its report, its progress and its metrics."""

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator

from quorate.schemas import events as kinds
from quorate.schemas.base import Facts
from quorate.schemas.from_events.evaluations import Evaluation, Evaluations
from quorate.schemas.policy import Level
from quorate.schemas.run_records import Event

INCOMPLETE = {
    "alone_overdue": "{} had no time to fit a model alone or a personal one: raise rounds.deadline_s",
    kinds.EARLY: "the verdict and the search for near copies lack {}, of which only the scores have arrived",
    "per_class_withheld": "the scores per class leave out {}, whose site's policy withholds them",
    "comparisons_withheld": "the verdict leaves out {} with fewer groups to test on than the site's min_count",
    "auc_withheld": "the owners' AUCs and the verdict leave out {}, whose site's policy withholds them",
    "thresholds_withheld": (
        "the thresholds are chosen and tested without the sites whose policies withhold that; a label that no other "
        "site records keeps 50 %, which finds few cases of a rare one (set method.params.class_weight: balanced)"
    ),
}
"""Warnings, by the fact with which an owner says that its evaluation lacks something."""


class Totals:
    """The sums of all events so far.

    counts: events by name. used: updates that counted and were not replaced. lags: counted updates by their lag.
    weights: by client. weights_anew: the same since the training started anew; empty if it has not.
    version: the last one closed or loaded. evaluation: the one that the last event completed.
    """

    def __init__(self, events: Iterable[Event] = ()) -> None:
        self.started, self.described = kinds.StartedEvent(), kinds.DescribedEvent()
        self.finished: kinds.FinishedEvent | None = None
        self.started_at = 0.0
        self.version = self.bytes_up = self.bytes_down = self.encodes = self.queries = self.used = 0
        self.bytes_key_holder = 0
        self.counts, self.lags, self.weights = Counter[str](), Counter[int](), defaultdict[str, float](float)
        self.weights_anew = defaultdict[str, float](float)
        self.adapters: dict[str, str] = {}
        self.levels: dict[str, Level] = {}
        self.evaluations = Evaluations()
        self.evaluation: Evaluation | None = None
        for event in events:
            self.add(event)

    def add(self, event: Event) -> Facts:
        """Take in the next event, and return its facts. Raises ConfigError if they are damaged."""
        facts = kinds.facts_of(event)
        self.counts[event.event] += 1
        self.evaluation = self.evaluations.add(event)
        match facts:
            case kinds.AskedEvent():
                self.bytes_down += facts.bytes
            case kinds.AcceptedEvent() | kinds.RejectedEvent():
                self.bytes_up += facts.bytes
            case kinds.AnsweredEvent():
                self.encodes += facts.encodes
            case kinds.QueriedEvent():
                self.queries += facts.queries
            case kinds.ClosedEvent():
                self.version = event.version
                self.started = self.started.with_split_numbers(facts.split_numbers)
                self.bytes_key_holder += facts.key_holder_bytes
                self.used += facts.counted - len(facts.replaced)
                self.lags.update(facts.lags)
                self._add_weights(facts)
            case kinds.StartedEvent():
                self.started, self.started_at = facts, event.at
            case kinds.EditedEvent():
                self.started = self.started.with_edits(facts.plugin_code)
            case kinds.DescribedEvent():
                self.described, self.adapters = facts, dict(facts.adapters)
                self.levels = dict(facts.levels)
            case kinds.JoinedEvent():
                self.adapters |= facts.adapters
                self.levels |= facts.levels
            case kinds.LoadedEvent():
                self.version = event.version
            case kinds.FinishedEvent():
                self.finished, self.version = facts, event.version
        return facts

    def _add_weights(self, closed: kinds.ClosedEvent) -> None:
        for client, weight in closed.weights.items():
            self.weights[client] += weight
            if self.evaluations.early_start.first_version:
                self.weights_anew[client] += weight

    @property
    def wasted_share(self) -> float:
        """The share of the asked updates that were never counted or were replaced by a newer one."""
        asked = self.counts["asked"]
        return (asked - self.used) / asked if asked else 0.0

    def final_warnings(self) -> Iterator[str]:
        """What the last evaluation gives reason to warn of."""
        for fact, warning in INCOMPLETE.items():
            if owners := len(self.evaluations.reported(self.version, fact)):
                yield warning.format("1 owner" if owners == 1 else f"{owners:,} owners")
