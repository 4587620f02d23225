"""A run as a list of rounds: the closed ones from its events, the open one from the last commit and the stream.

Never imports torch.
"""

import contextlib
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass, field
from math import inf
from typing import Any

from pydantic import ValidationError

from quorate.infra.state_store.stream import Entry
from quorate.orchestrator.outcome.pace import Pacing
from quorate.reports.incidents import Incidents
from quorate.schemas import events as kinds
from quorate.schemas.base import Facts
from quorate.schemas.causes import Stop
from quorate.schemas.decisions import Asked, Decision, Expired, Postponed, Resent, Retried, Started, read_entry
from quorate.schemas.errors import ConfigError
from quorate.schemas.from_events.evaluations import Evaluations, mean
from quorate.schemas.from_events.measure import measured
from quorate.schemas.from_events.timeline import LateUpdate, MissingUpdate, Resending, TimelineRound
from quorate.schemas.messages import Manifest, TaskFailure
from quorate.schemas.run_records import Commit, Event, OpenTask

REPORTED = {"loss", "validation"}
"""Metrics of updates that a round has the mean of."""


class TimelineBuilder:
    """Sorts events into rounds. started, last, finished: these events. start, end: the facts of two of them.

    versions: how many the run has, if it got more. closed: facts by version; open: since then.
    asked: the clients of each training task. first_version: from which the training has started anew.
    """

    def __init__(self, events: Iterable[Event] = ()) -> None:
        self.started: Event | None = None
        self.start = kinds.StartedEvent()
        self.end: kinds.FinishedEvent | None = None
        self.versions: int | None = None
        self.first_version = 0
        self.last: Event | None = None
        self.finished: Event | None = None
        self.evaluations = Evaluations()
        self.pacing, self.incidents = Pacing(self.evaluations), Incidents(self.evaluations)
        self.closed: dict[int, dict[str, Any]] = {}
        self.open: dict[str, Any] = {}
        self.ignored: Counter[str] = Counter()
        self.lags: dict[tuple[str, int], int] = {}
        self.asked: dict[str, tuple[str, ...]] = {}
        for event in events:
            self.add(event)

    def add(self, event: Event) -> None:
        """Take in the next event. Events with unexpected facts are skipped: `quorate audit` reports them."""
        self.last = event
        with contextlib.suppress(ConfigError, KeyError, TypeError, ValueError, AttributeError):
            self._add(event)
        self.start = self.start.with_split_numbers(bool(event.facts.get("split_numbers")))

    def rounds(self) -> tuple[TimelineRound, ...]:
        """All closed rounds, in order. They are the record of what the owners have reported, inflated or not."""
        rounds, (measure, shown) = [], measured(self.evaluations, as_reported=True)
        for version, facts in self.closed.items():
            accuracies = {
                "accuracy": self.evaluations.known_at(version),
                "mean": mean(self.evaluations.at(version).clients.values()),
                "left_out": self.evaluations.left_out(version),
                **{name: mean(facts.get(name, ())) for name in REPORTED},
            }
            if measure != "accuracy":
                key = measure.lower()
                accuracies |= {key: shown.known_at(version), f"mean_{key}": mean(shown.at(version).clients.values())}
            rounds.append(TimelineRound.model_validate(facts | accuracies))
        return tuple(rounds)

    def with_news(self, opened: TimelineRound) -> TimelineRound:
        """The open round with what the journal says about it."""
        return opened.model_copy(update={"news": self.open.get("news", "")})

    def failed_round(self) -> TimelineRound | None:
        """The round that was open when the run failed or was cancelled, if anything happened in it."""
        if self.finished is None or self.end is None or self.end.status == "finished":
            return None
        if not self.open.keys() & {"asked", "counted", "rejected", "lost"}:
            return None
        answered = {*self.open.get("counted", [])} | {
            gone.client for name in ("rejected", "lost") for gone in self.open.get(name, [])
        }
        return TimelineRound.model_validate(
            {
                **{name: value for name, value in self.open.items() if name not in REPORTED},
                "version": self.finished.version + 1, "ignored": dict(self.ignored),
                "late": [LateUpdate(client=client, lag=lag) for (client, _), lag in self.lags.items()],
                "without": sorted(set(self.open.get("asked", [])) - answered),
            }
        )  # fmt: skip

    def _add(self, event: Event) -> None:
        match facts := kinds.facts_of(event):
            case kinds.StartedEvent() if self.started is None:
                self.started, self.start = event, facts
                self.evaluations.add(event)
            case kinds.ExtendedEvent():
                self.versions = facts.versions
            case kinds.Owners() | kinds.InvitedEvent() | kinds.EvaluatedEvent():
                self.evaluations.add(event)
            case kinds.ClosedEvent():
                self._close(event, facts)
            case kinds.CommittedEvent():
                self.closed.get(event.version, {}).update(facts)
            case kinds.FinishedEvent():
                self._finish(event, facts)
            case _:
                self._add_to_round(event, facts)
        self.pacing.add(event, facts)
        self.incidents.add(event, facts)

    def _add_to_round(self, event: Event, facts: Facts) -> None:
        match facts:
            case kinds.AskedEvent():
                self._append("asked", event.client)
                self.asked[facts.task] = (*self.asked.get(facts.task, ()), str(event.client))
            case kinds.LateEvent():
                self.lags[str(event.client), facts.base] = facts.lag
            case kinds.AcceptedEvent():
                self._append("counted", event.client)
                for name in REPORTED & facts.metrics.keys():
                    self._append(name, facts.metrics[name])
            case kinds.RejectedEvent(task=task, reason=reason) | kinds.LostEvent(task=task, reason=reason):
                gone = MissingUpdate(client=str(event.client), task=task, reason=reason, detail=facts.detail)
                self._append(event.event, gone)
            case kinds.ResentEvent():
                again = facts.model_dump(include={"task", "attempt", "reason"})
                self._append("resent", Resending(**again, clients=self.asked.get(facts.task, ())))
            case kinds.DeferredEvent():
                self.open["news"] = facts.line
            case kinds.StoppedEvent() if facts.cause == Stop.ON_HOLD:
                self.open["follows_hold"] = True
            case kinds.RetriedEvent():
                self.open["retries"] = self.open.get("retries", 0) + 1
            case kinds.IgnoredEvent():
                self.ignored[facts.cause] += 1
            case kinds.LoadedEvent() if event.version > 0 or self.closed:
                self.open["taken_up"] = self.open.get("taken_up", 0) + 1

    def _append(self, name: str, value: object) -> None:
        self.open.setdefault(name, []).append(value)

    def _finish(self, event: Event, end: kinds.FinishedEvent) -> None:
        """Updates that were rejected or lost after the last version are shown in the round of that version."""
        self.finished, self.end = event, end
        last_version = self.versions or self.start.experiment.get("rounds", {}).get("versions", inf)
        if self.closed and (end.status == "finished" or event.version >= self.first_version + last_version):
            facts = self.closed[max(self.closed)]
            for name in ("rejected", "lost"):
                facts[name] = [*facts.get(name, []), *self.open.get(name, [])]
            self.open = {}

    def _close(self, event: Event, facts: kinds.ClosedEvent) -> None:
        updates = [(client, self.lags.pop((client, base), 0)) for client, base in facts.updates]
        if facts.starts_anew:
            self.first_version, self.lags = event.version, {}
            self.open |= {"starts_anew": True, "news": kinds.STARTS_ANEW}
        self.closed[event.version] = {
            **self.open, "version": event.version, "at": event.at - (self.started.at if self.started else 0.0),
            **facts.model_dump(include={"seconds", "quorum_s", "grace_s", "group", "without"}), "wall": event.wall,
            "counted": [client for client, lag in updates if not lag], "ignored": dict(self.ignored),
            "late": [LateUpdate(client=client, lag=lag) for client, lag in updates if lag],
        }  # fmt: skip
        self.open, self.ignored = {}, Counter()


@dataclass
class OpenRound:
    """The open round so far. tasks: training tasks by id. arrived: {(task, client): base version of the update}."""

    commit: Commit
    tasks: dict[str, OpenTask]
    arrived: dict[tuple[str, str], int]
    asked: list[str] = field(default_factory=list)
    resent: list[Resending] = field(default_factory=list)
    lost: list[MissingUpdate] = field(default_factory=list)
    retries: int = 0

    @classmethod
    def after(cls, commit: Commit, entries: Iterable[Entry]) -> "OpenRound":
        """The round that follows a commit, from the entries of the stream since then."""
        tasks = {task.task_id: task for task in (*commit.open, *commit.expired) if task.kind == "train"}
        open_round = cls(commit, tasks, {(a.task_id, a.client): a.base for a in commit.accepted})
        for held in commit.held:
            open_round._arrive(held.manifest)
        for entry in entries:
            open_round.add(entry)
        return open_round

    def add(self, entry: Entry) -> None:
        """Take in the next entry of the stream. Entries that cannot be read are skipped."""
        try:
            message = read_entry(entry.author, entry.body)
        except ValidationError:
            return
        if isinstance(message, Manifest):
            self._arrive(message)
        elif isinstance(message, TaskFailure):
            if message.code == "client":
                self._lose(message.task_id, message.message)
        elif message.version == self.commit.version:
            self._decide(message)

    def round(self) -> TimelineRound:
        """The round as `quorate report` shows it."""
        expired = {g.task for g in self.lost} | {task.task_id for task in self.commit.expired}
        waiting = [task for task in self.tasks.values() if task.task_id not in expired]
        version = self.commit.version
        return TimelineRound(
            version=version + 1,
            asked=tuple(self.asked),
            counted=tuple(sorted(c for (_, c), base in self.arrived.items() if base == version)),
            late=tuple(
                LateUpdate(client=c, lag=version - b) for (_, c), b in sorted(self.arrived.items()) if b < version
            ),
            without=self._owing(waiting),
            working=self._owing(task for task in waiting if task.started_at is not None),
            lost=tuple(g for g in self.lost if (g.task, g.client) not in self.arrived),
            resent=tuple(self.resent),
            retries=self.retries,
        )

    def _owing(self, tasks: Iterable[OpenTask]) -> tuple[str, ...]:
        return tuple(sorted({c for task in tasks for c in task.clients if (task.task_id, c) not in self.arrived}))

    def _arrive(self, manifest: Manifest) -> None:
        task = self.tasks.get(manifest.task_id)
        if task is not None:
            clients = [r.client for r in manifest.results if r.client in task.clients]
            self.arrived |= dict.fromkeys([(task.task_id, client) for client in clients], self._base(task))

    def _base(self, task: OpenTask) -> int:
        """The base version of a task, or the current version if the group's model has not changed since."""
        now, then = (self.commit.models.get(n, {}).get(task.group) for n in (self.commit.version, task.base))
        return self.commit.version if now is not None and now == then else task.base

    def _decide(self, decision: Decision) -> None:
        match decision:
            case Asked():
                new = {t.task_id: t for t in decision.tasks if t.kind == "train" and t.task_id not in self.tasks}
                self.tasks |= new
                self.asked += [c for task in new.values() for c in task.clients]
            case Started():
                self._set_start(decision.task_ids, decision.at or 0.0)
            case Resent(task_id=task, attempt=attempt, reason=reason) if task in self.tasks:
                self._set_start([task], None)
                clients = self.tasks[task].clients
                self.resent.append(Resending(task=task, attempt=attempt, reason=reason.words, clients=clients))
            case Postponed():
                self._set_start([decision.task_id], None)
            case Expired():
                self._lose(decision.task_id, decision.reason.words)
            case Retried():
                self.retries = decision.number

    def _set_start(self, task_ids: Iterable[str], at: float | None) -> None:
        for task_id in self.tasks.keys() & task_ids:
            self.tasks[task_id] = self.tasks[task_id].model_copy(update={"started_at": at})

    def _lose(self, task_id: str, reason: str) -> None:
        clients = self.tasks[task_id].clients if task_id in self.tasks else ()
        self.lost += [MissingUpdate(client=client, task=task_id, reason=reason) for client in clients]


def without_delayed(opened: TimelineRound, clients: Iterable[str]) -> TimelineRound:
    """The open round, in which these clients are still working if their updates have arrived ahead of their time."""
    delayed = {*opened.counted, *(update.client for update in opened.late)}.intersection(clients)
    changes = {
        "counted": tuple(client for client in opened.counted if client not in delayed),
        "late": tuple(update for update in opened.late if update.client not in delayed),
        "without": tuple(sorted({*opened.without, *delayed})),
        "working": tuple(sorted({*opened.working, *delayed})),
    }
    return opened.model_copy(update=changes)
