"""Delivers the last version as soon as it has its scores, while owners still fit their own models for the verdict.

A worker sends the scores in an early manifest, and again in its answer. Only the answer goes into the journal, so
nothing counts twice. Until the run ends, the store has the scores beside the journal, for `predict` and `export`.

The delivered model has its final calibration and thresholds. Personal models, the search for near copies and the best
version come later. If a task has several variants, the model waits for its answer.
"""

import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from quorate.orchestrator.engine.effects.admission import scores_in
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.registration import sites_joined_later
from quorate.orchestrator.engine.effects.update_checks import _impossible_doubt, implausible
from quorate.schemas.events import EARLY
from quorate.schemas.from_events.evaluations import Evaluations, mean
from quorate.schemas.from_events.headline import headline_at
from quorate.schemas.from_events.measure import measured
from quorate.schemas.messages import ClientResult, Manifest
from quorate.schemas.run_records import Event, OpenTask

DELIVERED = ("invited", "joined", "refused", "stopped", "evaluated", "unevaluated")
"""The events since the last commit that say whose scores these are."""
OF_VERDICT = ("baselines", "comparisons", "class_changes", "personal_predictions", "personal_model")
"""The facts that an early result leaves out, because a verdict of the fast owners alone would mislead."""


@dataclass(eq=False)
class Delivery:
    """early: the usable results of early manifests, by their task, until it is answered. delivered: a version."""

    context: Context
    early: dict[str, tuple[OpenTask, list[ClientResult]]] = field(default_factory=dict)
    delivered: int | None = None

    def __post_init__(self) -> None:
        self.state = self.context.state
        self.commits = self.context.commits
        self.journal = self.context.journal

    def hear(self, manifest: Manifest) -> None:
        """Keep the scores of an early manifest, or forget them if this is the answer."""
        state = self.state
        task = self.state.open.get(manifest.task_id)
        if manifest.run != self.commits.run:
            return
        if not manifest.early:
            self.early.pop(manifest.task_id, None)
        elif task and task.kind == "evaluate" and task.task_id not in state.held:
            results = {result.client: result for result in reversed(manifest.results)}  # the first of a client counts
            usable = [result for result in map(results.get, task.clients) if result and self._is_usable(result, task)]
            self.early = {name: kept for name, kept in self.early.items() if kept[0].base == state.version}
            self.early[task.task_id] = task, usable

    def deliver(self, now: float) -> None:
        """Store the scores and tell the watchers, once, if the run waits only for the verdict or an expected site.

        Raises BlobError.
        """
        if self.delivered == self.state.version or not self._waits_only_for_verdict():
            return
        state = self.state
        known = [event for event in self.journal.events if event.event in DELIVERED]
        events = [self._without_verdict(event) for event in (*known, *self._events(now))]
        self.commits.put_early_events(state.version, events)
        self.delivered = state.version
        self.journal.announce(self._announcement(events, now))

    def record_unanswered(self, now: float) -> None:
        """At the end of the run, let the early scores of the tasks without an answer count."""
        for event in map(self._without_verdict, self._events(now)):
            self.journal.record(event.event, now, event.version, event.client, **event.facts)

    def _is_usable(self, result: ClientResult, task: OpenTask) -> bool:
        by_test = self.context.plan.experiment.may_lack_validation
        impossible = _impossible_doubt(result, task, self.state.descriptions, by_test=by_test)
        return not (result.failed or implausible(result) or impossible)

    def _waits_only_for_verdict(self) -> bool:
        state = self.state
        if not state.has_last_version():
            return False
        expected = state.expected_sites()
        tasks = [task for task in state.tasks_that("evaluate") if task.base == state.version and task.clients]
        is_scored = all(task.task_id in self.early or task.site in expected for task in tasks)
        return bool(tasks or expected) and is_scored

    def _events(self, now: float) -> Iterator[Event]:
        version = self.state.version
        for result in (result for task, results in self.early.values() if task.base == version for result in results):
            facts = scores_in(result)
            yield Event(event="evaluated", at=now, wall=time.time(), version=version, client=result.client, facts=facts)

    def _without_verdict(self, event: Event) -> Event:
        if event.event != "evaluated" or event.version != self.state.version:
            return event
        facts = {name: fact for name, fact in event.facts.items() if name not in OF_VERDICT}
        return event.model_copy(update={"facts": facts | {EARLY: 1.0} if "accuracy" in facts else facts})

    def _announcement(self, events: list[Event], now: float) -> Event:
        version = self.state.version
        owners = sites_joined_later((), self.state.commit)
        known = Evaluations([*owners, *events])
        headline = headline_at(known, version, within_owners=True).model_dump(mode="json")
        measure, evaluations = measured(known, version)
        scores = evaluations.at(version).clients.values()
        facts = {"headline": headline, "measure": measure, "mean": mean(scores), "worst": min(scores, default=None)}
        lacking: dict[str, Any] = {"left_out": names} if (names := evaluations.left_out(version)) else {}
        lacking |= {"expected": tuple(sorted(expected))} if (expected := self.state.expected_sites()) else {}
        return Event(event="delivered", at=now, wall=time.time(), version=version, facts=facts | lacking)
