"""Hands each entry of the stream to the part that it concerns.

These are manifests and failures of workers and, in a replay, the decisions made before the restart.
"""

from quorate.infra.state_store.stream import Entry
from quorate.orchestrator.engine import awaited_clients, unwanted_tasks
from quorate.orchestrator.engine.attendance import Attendance
from quorate.orchestrator.engine.delivery import Delivery
from quorate.orchestrator.engine.listener import Listener
from quorate.orchestrator.engine.liveness import LivenessMonitor
from quorate.orchestrator.engine.registration import Registration, is_refusal, refusal
from quorate.orchestrator.engine.replay import why_invalid
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.senders import with_own_weights
from quorate.orchestrator.engine.stragglers import may_keep_encoding
from quorate.orchestrator.storage.lease import RENEW_EVERY_S, Lease
from quorate.schemas.decisions import Closed, Decision, Expired, Postponed, Resent, Started
from quorate.schemas.events import held_versions
from quorate.schemas.messages import Manifest, TaskFailure
from quorate.schemas.run_records import Event, OpenTask


class Dispatcher(Listener):
    """Listens in the rounds of one run. must_finish: an operator has run `quorate finish`.

    undecided: replayed answers that need a decision. If it was made before the restart, it follows later in the stream.
    """

    state: RunState

    def __init__(self, attendance: Attendance, delivery: Delivery, lease: Lease, liveness: LivenessMonitor) -> None:
        self.attendance, self.delivery, self.lease, self.liveness = attendance, delivery, lease, liveness
        self.decisions = decisions = attendance.decisions
        self.state, self.runtime, self.publisher = decisions.state, decisions.runtime, decisions.publisher
        self.admission, self.refinement = decisions.versions.admission, decisions.refinement
        self.registration = Registration(self.state, decisions, self.runtime.blobs, self.runtime.key_holder)
        self.undecided: list[tuple[Manifest | TaskFailure, float]] = []
        self.must_finish = False

    def dispatch(self, entry: Entry, *, replaying: bool = False) -> None:
        """Handle one entry. Outside a replay, decisions were applied when they were made."""
        content = self._content(entry, self.state.commit.descriptions)
        if isinstance(content, Manifest):
            self.delivery.hear(content)
            if not content.early:
                manifest = with_own_weights(entry, content, self.state.commit.descriptions)
                self._take(manifest, entry.at, replaying=replaying)
        elif isinstance(content, TaskFailure):
            self._take(content, entry.at, replaying=replaying)
        elif content and replaying:
            self._replay(content, entry.at)

    def _take(self, content: Manifest | TaskFailure, at: float, *, replaying: bool) -> None:
        self._hear(content, replaying=replaying)
        if replaying and self._needs_decision(content):
            self.undecided.append((content, at))
        elif isinstance(content, Manifest):
            if not replaying:
                self.attendance.share_encoding(content, at)
            self._take_manifest(content, at)
        elif task := self._retry_unless_final(content, at):
            self._take_failure(task, content, at)

    def settle(self, now: float) -> None:
        """Admit the updates that are due, and give up the tasks that are overdue, unless the run pauses for them."""
        self.admission.release(now)
        self.attendance.check(now)
        for task_id in self.state.open.due(now):
            task = self.state.open[task_id]
            if self.state.spec.waits_for_slow_sites:
                self.state.signs[task.site].is_suspect = True
            self.decisions.give_up(task, self.state.expiry_reason(task))

    def check_finish_flag(self) -> None:
        """Find out whether an operator has asked the run to finish."""
        self.must_finish = self.runtime.state.flagged(self.lease.run, "finish")

    def _note_health(self, started: list[OpenTask], lost: list[OpenTask], now: float) -> None:
        """Also send what the bus did not take, and withdraw unwanted tasks."""
        self.decisions.send(self.state.unsent(now))
        if started:
            self.decisions.decide(Started(version=self.state.version, task_ids=tuple(task.task_id for task in started)))
        unwanted_tasks.withdraw(self.runtime.sent, self.state)
        for task in lost:
            if unwanted_tasks.is_too_late(self.state, task):  # it has stopped as it was told, which is no loss
                del self.state.open[task.task_id]
        self.check_finish_flag()

    def _keeps_waiting(self, task: OpenTask, reason: str, now: float, *, pending: bool) -> bool:
        """The rounds do so for a site that encodes, is invited, or is needed."""
        if may_keep_encoding(self.state, task, reason):
            return True
        if task.site:
            self.attendance.pause_if_needed(now, {task.site: reason[:500]})
        return task.kind == "describe" or task.site in self.state.awaited_sites(now)

    def _decide(self, decision: Resent | Postponed | Expired) -> None:
        self.decisions.decide(decision)
        if isinstance(decision, Resent):
            self.decisions.send([self.state.open[decision.task_id]])

    def _send_due(self, now: float) -> float:
        postponed = [task for task in self.state.unsent() if task.attempt > 1] if self.attendance.sites else []
        self.decisions.send(task for task in postponed if task.asked_at <= now)
        later = (task.asked_at for task in postponed if task.asked_at > now)
        wake = min(self.attendance.monitor.next_check(self.state, now), self.state.held.next_due(), *later)
        return wake if self.decisions.instant else min(wake, now + RENEW_EVERY_S)

    def _waiting(self, now: float) -> Event | None:
        if self.decisions.instant:
            return None
        state, until = self.state, self.attendance.needed_until(now)
        waiting = awaited_clients.in_round(state, now, needed_until=until, delivered=self.delivery.delivered)
        waiting = waiting or awaited_clients.for_nobody(now, state.version)
        if self.decisions.plan.experiment.simulate:
            waiting.facts["simulated"] = state.training_clients()
        if self.attendance.sites:
            waiting.facts["models"] = held_versions(state.journal.events, self.attendance.sites)
        return waiting

    def decide_replayed(self) -> None:
        """Handle the replayed answers that no decision has followed."""
        answers, self.undecided = self.undecided, []
        for answer, at in answers:
            if answer.task_id in self.state.open:
                self._take(answer, at, replaying=False)

    def _needs_decision(self, answer: Manifest | TaskFailure) -> bool:
        """Whether the answer is followed by a decision: a site joins or is refused, or a task is sent again."""
        is_retried = isinstance(answer, TaskFailure) and (answer.code != "client" or answer.pending)
        return is_retried or self.state.awaits_description(answer.task_id)

    def _take_manifest(self, manifest: Manifest, at: float) -> None:
        task = self.state.open.get(manifest.task_id)
        if task and task.kind == "merge" and manifest.run == self.state.commit.run:
            self.refinement.receive(task, manifest, at)
        elif self.state.awaits_description(manifest.task_id):
            self.registration.receive(manifest)
        else:
            self.admission.receive(manifest, at)

    def _take_failure(self, task: OpenTask, failure: TaskFailure, at: float) -> None:
        if task.kind == "describe":
            self.registration.fail(failure)
        elif task.kind == "merge":
            self.refinement.fail(task, failure.message)
        else:
            if task.site and is_refusal(failure, task.site):
                self.state.refuse(task.site, failure.message, at)
            self.admission.fail_task(task, at, refusal(failure.message), unreadable=failure.unreadable)

    def _replay(self, decision: Decision, at: float) -> None:
        """Apply a decision made before the restart, unless the commit already contains it or it is invalid."""
        if decision.version != self.state.version:
            return
        self.admission.release(at, {task_id for task_id, _ in decision.counted} if isinstance(decision, Closed) else ())
        if reason := why_invalid(decision, self.state):
            self.state.journal.record_ignored(at, self.state.version, reason)
        else:
            self.decisions.apply(decision, at)
