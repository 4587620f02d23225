"""Prometheus metrics of one run, computed from its events and served over HTTP while it runs.

Names and units follow the Prometheus conventions. Labels take few values: a reason is reduced to its kind, and only a
small number of clients is named. Counters start at 0 with the process, so only the journal covers the whole run.
"""

from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from statistics import fmean
from typing import get_args

from prometheus_client import CollectorRegistry, Histogram, ProcessCollector, disable_created_metrics, start_http_server
from prometheus_client.core import CounterMetricFamily, GaugeMetricFamily, Metric

from quorate.infra.disk.files import os_errors
from quorate.infra.network.listening import bindable
from quorate.orchestrator.monitoring.actions import Action, actions
from quorate.orchestrator.monitoring.time_left import versions_after
from quorate.schemas import events
from quorate.schemas.causes import Cause, Rejection
from quorate.schemas.errors import SettingsError
from quorate.schemas.experiment import Experiment
from quorate.schemas.from_events.evaluations import Evaluation
from quorate.schemas.from_events.totals import Totals
from quorate.schemas.from_events.version_scores import ScoreFeed, newest_scores
from quorate.schemas.run_records import Event
from quorate.schemas.scores.class_scores import macro
from quorate.schemas.waiting import Trouble, WaitingEvent

NAMED_CLIENTS = 100
"""With more clients, accuracy is given per domain only."""
NAMED_CLASSES = 100
"""With more classes, only the means of their scores are given."""
CELLS = 400
"""The most cells of the confusion matrix that are given: those with the most images."""
VALUES = 40
"""The most values that a label for reasons or domains takes. Further ones become `other`."""
LOST = (Cause.OVERDUE.value, Cause.TOO_STALE.value, Cause.MOVED.value, Cause.NO_RESULT.value, Cause.ALL_ATTEMPTS.value)
"""The causes of a lost update that have their own label. Any other one becomes `failed`."""
_COUNTED_AS: dict[str, str] = {Cause.NEVER_BEGUN: Cause.OVERDUE.value, Cause.KEYS_RENEWED: Cause.GRANT.value}

WAITS_S = (0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 120, 300, 600, 1800, 3600)
WORK_S = (0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60, 300)
LAGS = (0, 1, 2, 3, 5, 8, 13, 21, 34)

COUNTERS = {
    "versions": "Versions committed.",
    "updates_asked": "Updates that owners were asked for.",
    "updates_accepted": "Updates counted in the round they were asked in.",
    "updates_late": "Updates counted in a later round than the one they were asked in.",
    "updates_without": "Owners that a round was closed without.",
    "updates_rejected": "Updates refused at admission.",
    "updates_lost": "Updates that never arrived.",
    "tasks_resent": "Tasks sent again, as a new attempt.",
    "rounds_retried": "Rounds that asked for replacements because too few had answered.",
    "messages_ignored": "Stream entries that answer no known task.",
    "evaluations_missing": "Evaluations that never arrived.",
    "up_bytes": "Bytes of updates that arrived.",
    "down_bytes": "Bytes of models given to training tasks.",
    "images_encoded": "Images passed through the backbone.",
    "store_outages": "Times the loop waited for a store that did not answer.",
    "loads": "Times a loop loaded the run from a commit.",
}
WITH_REASON = {
    "updates_rejected": get_args(Rejection),
    "updates_lost": (*LOST, "failed"),
    "tasks_resent": ("worker gone", "lost on the way", "infra", "grant"),
    "messages_ignored": ("unknown or too old",),
}
"""Counters with a label for the reason. Known reasons start at 0, because `rate` and `increase` miss a counter that
first appears as 1."""
GAUGES = {
    "version": "The last committed version.",
    "versions_wanted": "The version with which the run ends.",
    "quorum": "Updates that close a round.",
    "in_flight": "Owners that were asked and have not answered.",
    "in_flight_limit": "The most owners asked at the same time.",
    "waiting_updates": "Updates admitted for the open round.",
    "clients": "Owners that train.",
    "accuracy_mean_ratio": "Mean accuracy of the training owners on their test images, 0 to 1.",
    "accuracy_worst_ratio": "Lowest accuracy of a training owner on its test images, 0 to 1.",
    "domain_accuracy_ratio": "Accuracy per domain, 0 to 1: of a held-out domain, else the mean over its owners.",
    "client_accuracy_ratio": f"Accuracy per training owner, 0 to 1, if there are at most {NAMED_CLIENTS}.",
    "accuracy_validation_ratio": "Mean accuracy of the training owners on their validation images, 0 to 1.",
    "score_ratio": "Recall, precision, F1 and AUC on the test images: means over the classes, 0 to 1.",
    "class_score_ratio": f"The same scores per class, if there are at most {NAMED_CLASSES}.",
    "confusion_images": f"Test images by class and predicted class: the {CELLS} largest numbers.",
    "privacy_epsilon": "The epsilon that is spent so far, with differential privacy.",
    "privacy_epsilon_limit": "The epsilon that the run may spend.",
    "evaluated_version": "The version to which the accuracies belong.",
    "unscored_clients": "Owners that are missing from the accuracies. Means of different owners cannot be compared.",
    "last_commit_timestamp_seconds": "When the last version was committed, Unix seconds.",
}
LABELS = {
    **dict.fromkeys(WITH_REASON, ("reason",)),
    "domain_accuracy_ratio": ("domain", "held_out"),
    "client_accuracy_ratio": ("client",),
    "score_ratio": ("score",),
    "class_score_ratio": ("class", "score"),
    "confusion_images": ("class", "predicted"),
}
HISTOGRAMS: dict[str, tuple[str, tuple[float, ...]]] = {
    "quorum_wait_seconds": ("From the opening of a round to its quorum, in seconds of the run's clock.", WAITS_S),
    "grace_wait_seconds": ("From the quorum of a round to its close, in seconds of the run's clock.", WAITS_S),
    "round_seconds": ("From the opening of a round to its close, in seconds of the run's clock.", WAITS_S),
    "fold_seconds": ("Aggregating the updates of a version.", WORK_S),
    "commit_seconds": ("Storing a version, from aggregation to commit.", WORK_S),
    "task_seconds": ("Work on a training or evaluation task, as reported by the worker.", WORK_S),
    "staleness_versions": ("Versions by which a counted update lagged.", LAGS),
}

HELP = "1 while somebody has to act. The kind is absence, approval, disk, failure, refusal or upgrade."


class Metrics:
    """The metrics of one run. `watch` must get every event exactly once (see monitoring.broadcast).

    samples: of each counter and gauge, by the values of its labels besides `run`.
    """

    def __init__(self, run: str, experiment: Experiment, versions: int) -> None:
        self.run, self.registry, self.totals = run, CollectorRegistry(auto_describe=True), Totals()
        self.samples: dict[str, dict[tuple[str, ...], float]] = {name: {} for name in GAUGES}
        for name in COUNTERS:
            self.samples[name] = {(reason,): 0 for reason in WITH_REASON[name]} if name in WITH_REASON else {(): 0}
        self.troubles: dict[str, Trouble] = {}
        ProcessCollector(registry=self.registry)
        self.registry.register(self)
        self.registry.register(ActionMetrics(lambda: actions({run: self.troubles})))
        self.histograms = {name: self._histogram(name, *how) for name, how in HISTOGRAMS.items()}
        self.label_values: dict[str, set[str]] = {}
        self.in_flight: set[tuple[str, str]] = set()
        self.admitted: dict[tuple[str, str], int] = {}
        self.version: int | None = None
        self.closed: events.ClosedEvent | None = None
        self.is_store_away, self.scores = False, ScoreFeed(self.totals.evaluations)
        self.planned, rounds = versions, experiment.rounds
        self._set("versions_wanted", versions)
        self._set("quorum", rounds.quorum)
        self._set("in_flight_limit", rounds.in_flight)
        if experiment.privacy:
            self._set("privacy_epsilon_limit", experiment.privacy.epsilon)

    def watch(self, event: Event) -> None:
        """Take in the next event."""
        self._set("versions_wanted", versions_after(event, self.planned))
        match facts := self.totals.add(event):
            case events.LoadedEvent():
                self._loaded(facts, event.version)
            case events.Update():
                self._follow((str(event.client), facts.task), facts)
            case events.ClosedEvent():
                self.closed = facts
            case events.CommittedEvent():
                self._committed(facts, event)
            case events.Owners():
                self._set("clients", len(self.totals.evaluations.clients))
            case events.AnsweredEvent():
                self._observe("task_seconds", facts.seconds)
            case events.ResentEvent():
                self._add("tasks_resent", cause=facts.cause)
            case events.AwayEvent() if not self.is_store_away:
                self.is_store_away = True
                self._add("store_outages")
            case WaitingEvent():
                self.troubles = facts.troubles
            case events.IgnoredEvent():
                self._add("messages_ignored", cause=facts.cause)
        if newest := self.scores.after(event, is_complete=bool(self.totals.evaluation)):
            self._evaluated(self.totals.evaluations.at(newest.version))
        elif self.totals.evaluation and not newest_scores(self.totals.evaluations):  # no training owner tells its own
            self._evaluated(self.totals.evaluation)
        self._set("in_flight", len(self.in_flight))
        self._set("waiting_updates", len(self.admitted))

    def collect(self) -> Iterator[Metric]:
        """The counters and gauges. The registry calls this for each request, in another thread."""
        for name, total in self._sums().items():
            self._set(name, total)
        for name, text in (COUNTERS | GAUGES).items():
            kind = CounterMetricFamily if name in COUNTERS else GaugeMetricFamily
            family = kind(f"quorate_{name}", text, labels=["run", *LABELS.get(name, ())])
            for labels, value in self.samples[name].copy().items():
                family.add_metric([self.run, *labels], value)
            yield family

    def _sums(self) -> dict[str, int]:
        totals, counts = self.totals, self.totals.counts
        return {
            "versions": counts["committed"], "updates_asked": counts["asked"], "rounds_retried": counts["retried"],
            "evaluations_missing": counts["unevaluated"], "loads": counts["loaded"], "up_bytes": totals.bytes_up,
            "down_bytes": totals.bytes_down, "images_encoded": totals.encodes,
        }  # fmt: skip

    def _loaded(self, facts: events.LoadedEvent, version: int) -> None:
        self.is_store_away = False
        if version == self.version:
            return  # this process already knows the events since that commit
        self.version, self.closed = version, None
        self.in_flight = set(facts.open.items())
        self.admitted = {(client, task): base for client, task, base in facts.accepted}
        self._set("version", version)

    def _follow(self, update: tuple[str, str], facts: events.Update) -> None:
        self.in_flight.discard(update)
        match facts:
            case events.AskedEvent():
                self.in_flight.add(update)
            case events.AcceptedEvent():
                self.admitted[update] = facts.base
            case events.RejectedEvent():
                self.admitted.pop(update, None)  # if its client moved to another group after the admission
                self._add("updates_rejected", cause=facts.cause)
            case events.LostEvent():
                self._add("updates_lost", cause=facts.cause)

    def _committed(self, facts: events.CommittedEvent, event: Event) -> None:
        closed, self.closed, self.version = self.closed, None, event.version
        self._set("version", event.version)
        self._set("last_commit_timestamp_seconds", event.wall)
        if closed and closed.starts_anew:  # no round has made this version
            self.admitted = {}
            return
        self._observe("fold_seconds", facts.fold_s)
        self._observe("commit_seconds", facts.commit_s)
        if closed is None:
            return
        self._set("privacy_epsilon", closed.privacy.epsilon if closed.privacy else None)
        self._add("updates_accepted", closed.counted - closed.late)
        self._add("updates_late", closed.late)
        self._add("updates_without", len(closed.without))
        counted = set(closed.updates)
        self.admitted = {u: base for u, base in self.admitted.items() if (u[0], base) not in counted}
        for lag, count in closed.lags.items():
            for _ in range(count):
                self._observe("staleness_versions", lag)
        self._observe("round_seconds", closed.seconds)
        self._observe("quorum_wait_seconds", closed.quorum_s)
        self._observe("grace_wait_seconds", closed.grace_s)

    def _evaluated(self, evaluation: Evaluation) -> None:
        self.totals.evaluations.forget_before(evaluation.version)
        self._set("evaluated_version", evaluation.version)
        self._set("unscored_clients", len(self.totals.evaluations.left_out(evaluation.version)))
        for name in ("domain_accuracy_ratio", "client_accuracy_ratio", "class_score_ratio", "confusion_images"):
            self.samples[name].clear()  # or values of earlier versions would stay where this one has none
        if evaluation.clients:
            self._set("accuracy_mean_ratio", fmean(evaluation.clients.values()))
            self._set("accuracy_worst_ratio", min(evaluation.clients.values()))
        for held_out, domains in (("no", evaluation.domains), ("yes", evaluation.held_out)):
            for domain, accuracy in domains.items():
                self._set("domain_accuracy_ratio", accuracy, self._known_value("domain", domain), held_out)
        for client, accuracy in evaluation.clients.items() if len(evaluation.clients) <= NAMED_CLIENTS else ():
            self._set("client_accuracy_ratio", accuracy, client)
        self._scores(evaluation.version)

    def _scores(self, version: int) -> None:
        evaluations = self.totals.evaluations
        classes = evaluations.class_scores(version)
        self._set("accuracy_validation_ratio", evaluations.validation(version))
        for score, value in evaluations.scores(version).retrieval or ():
            self._set("score_ratio", value, score)
        for score, value in macro(classes).model_dump().items():
            self._set("score_ratio", value, score)
            for one in classes if len(classes) <= NAMED_CLASSES else ():
                self._set("class_score_ratio", getattr(one, score), one.name, score)
        cells = [cell for cell in evaluations.confusion(version) if max(cell[:2]) < len(classes)]
        for true, predicted, images in sorted(cells, key=lambda cell: -cell[2])[:CELLS]:
            self._set("confusion_images", images, classes[true].name, classes[predicted].name)

    # --- one value

    def _histogram(self, name: str, text: str, buckets: tuple[float, ...]) -> Histogram:
        histogram = Histogram(f"quorate_{name}", text, ("run",), registry=self.registry, buckets=buckets)
        histogram.labels(self.run)
        return histogram

    def _add(self, name: str, count: float = 1.0, *, cause: str | None = None) -> None:
        labels = () if cause is None else (self._known_value(name, reason_label(name, cause)),)
        self._set(name, self.samples[name].get(labels, 0) + count, *labels)

    def _set(self, name: str, value: float | None, *labels: str) -> None:
        if value is not None:
            self.samples[name][labels] = float(value)

    def _observe(self, name: str, value: float | None) -> None:
        if value is not None:
            self.histograms[name].labels(self.run).observe(value)

    def _known_value(self, label: str, value: str) -> str:
        """The value of a label, or `other` if the label has VALUES others already."""
        known = self.label_values.setdefault(label, set())
        if value not in known and len(known) >= VALUES:
            return "other"
        known.add(value)
        return value


def reason_label(counter: str, cause: str) -> str:
    """The label under which a counter has the code of a cause."""
    label = _COUNTED_AS.get(cause, cause)
    return label if counter != "updates_lost" or label in LOST else "failed"


@contextmanager
def serve(metrics: Metrics | CollectorRegistry, address: tuple[str, int], setting: str = "METRICS") -> Iterator[None]:
    """Serve the metrics under /metrics while the block runs. Raises SettingsError if the address cannot be used."""
    host, port = address
    registry = metrics.registry if isinstance(metrics, Metrics) else metrics
    disable_created_metrics()  # type: ignore[no-untyped-call]
    hint = "name a free port of this machine"
    with os_errors(SettingsError, f"QUORATE_{setting}: cannot listen on {host}:{port}", hint=hint):
        server, thread = start_http_server(port, bindable(host), registry=registry)
    try:
        yield
    finally:
        server.shutdown()
        server.server_close()
        thread.join()


@dataclass(eq=False)
class ActionMetrics:
    """A collector of who has to act. infra/deploy/alerts.yml has the rules for it.

    find: says what has to be done, at each request.
    """

    find: Callable[[], Iterable[Action]]

    def collect(self) -> Iterator[GaugeMetricFamily]:
        """One sample for each action."""
        family = GaugeMetricFamily("quorate_action_required", HELP, labels=["kind", "who", "run"])
        for action in self.find():
            family.add_metric([action.kind, action.who, action.run], 1)
        yield family
