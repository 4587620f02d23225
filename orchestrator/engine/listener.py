"""How a run waits, at its start (`startup_tasks`) and in its rounds (`dispatch`)."""

from abc import ABC, abstractmethod
from collections.abc import Sequence

from quorate.infra.runtime import Runtime
from quorate.infra.state_store.stream import Entry
from quorate.orchestrator.engine import awaited_clients, lost_tasks
from quorate.orchestrator.engine.events import read
from quorate.orchestrator.engine.liveness import LivenessMonitor
from quorate.orchestrator.engine.publisher import Publisher
from quorate.orchestrator.engine.registration import postponed
from quorate.orchestrator.engine.senders import why_foreign
from quorate.orchestrator.engine.task_state import ATTEMPTS, KEY_GONE, WORKER_GONE, TaskState
from quorate.orchestrator.storage.lease import Lease
from quorate.orchestrator.storage.outages import rule_out_outage
from quorate.schemas.decisions import Decision, Expired, Postponed, Resent
from quorate.schemas.messages import Description, Manifest, TaskFailure
from quorate.schemas.run_records import Event, OpenTask

ALL_ATTEMPTS = f" ({ATTEMPTS} attempts)"


class Listener(ABC):
    """Checks the workers' health, repeats lost and failed tasks, says for whom the run waits, and reads the stream."""

    state: TaskState
    runtime: Runtime
    lease: Lease
    liveness: LivenessMonitor
    publisher: Publisher
    _shown_troubles: object = None

    def listen(self, until: float) -> None:
        """Take one turn, which ends with the next messages, and at `until` at the latest."""
        state, clock = self.state, self.runtime.bus.clock
        if is_due := self.lease.renewal_due():
            self._check_health()
        if is_due or self._shown_troubles != (state.troubles, state.refused):  # short rounds never get a check
            self._shown_troubles = state.troubles, dict(state.refused)
            state.journal.announce(awaited_clients.with_troubles(self._waiting(clock.now()), state, self.lease.run))
        self.read(min(until, self._send_due(clock.now())))
        self.settle(clock.now())

    def read(self, until: float) -> bool:
        """Handle the next entries of the stream. Returns whether any have come until then."""
        entries = self.runtime.stream.read(self.lease.run, self.state.cursor, until)
        for entry in entries:
            self.dispatch(entry)
        return bool(entries)

    def _check_health(self) -> None:
        started, lost = self.liveness.check_health(self.state, self.lease)
        now = self.runtime.bus.clock.now()
        self._note_health(started, [task for task, _ in lost], now)
        for task, reason in lost:
            if task.task_id in self.state.open:
                lost_tasks.report_missing(self.runtime, self.lease.run, task, reason)
                self.state.signs[task.site].is_suspect |= reason == WORKER_GONE
                self._ask_again(task, reason, now)

    def _content(self, entry: Entry, sites: Sequence[Description] = ()) -> Manifest | TaskFailure | Decision | None:
        """Move the cursor to an entry, and return what it says; None if it is ignored."""
        state = self.state
        state.cursor, content = entry.id, read(entry, state.journal, state.version)
        if reason := why_foreign(entry, content, state, sites):
            state.journal.record_ignored(entry.at, state.version, reason)
        return None if reason else content

    def _hear(self, answer: Manifest | TaskFailure, *, replaying: bool = False) -> None:
        self.state.note_trouble(answer)
        self.runtime.sent.hear(answer)
        if not replaying and (task := self.state.find(answer)):
            self.state.signs[task.site].is_heard = True

    def _retry_unless_final(self, failure: TaskFailure, at: float) -> OpenTask | None:
        """Repeat the task of a failure; or return it, if its worker says that it cannot be done."""
        task = None if failure.task_id in self.state.held else self.state.open.get(failure.task_id)
        if task is None or (failure.run, failure.attempt) != (self.lease.run, task.attempt):
            return None
        rule_out_outage(self.runtime.blobs, failure.run, failure)
        if failure.pending and task.site:
            self._ask_again(task, failure.message, at, pending=True)
        elif self.publisher.has_outlived_keys(failure):
            self._ask_again(task, KEY_GONE, at)
        elif failure.code != "client":
            self._ask_again(task, self._note_failure(failure, at), at)
        else:
            return task
        return None

    def _note_failure(self, failure: TaskFailure, at: float) -> str:
        """Return the reason to repeat a task that has failed."""
        return f"{failure.code}: {failure.message}"

    def _ask_again(self, task: OpenTask, reason: str, now: float, *, pending: bool = False) -> None:
        """Resend a task at once, postpone it, or give it up. pending: its site asks for time."""
        version, name = self.state.version, task.task_id
        if not pending and (reason == KEY_GONE or self.state.attempts_used(task) < ATTEMPTS):
            self._decide(Resent(version=version, task_id=name, attempt=task.attempt + 1, reason=reason))
        elif self._keeps_waiting(task, reason, now, pending=pending):
            self._decide(postponed(task, version, reason))
        else:
            reason = reason if pending else reason + ALL_ATTEMPTS
            self._decide(Expired(version=version, task_id=name, reason=reason))

    @abstractmethod
    def dispatch(self, entry: Entry) -> None:
        """Handle one entry of the stream."""

    @abstractmethod
    def settle(self, now: float) -> None:
        """Find out which sites are offline, and do what the time alone makes due."""

    @abstractmethod
    def _note_health(self, started: list[OpenTask], lost: list[OpenTask], now: float) -> None:
        """Note which tasks have begun. The lost ones are repeated afterwards, if they are still open."""

    @abstractmethod
    def _keeps_waiting(self, task: OpenTask, reason: str, now: float, *, pending: bool) -> bool:
        """Whether a task that cannot be done now is asked again later."""

    @abstractmethod
    def _decide(self, decision: Resent | Postponed | Expired) -> None:
        """Carry out a decision about a task."""

    @abstractmethod
    def _send_due(self, now: float) -> float:
        """Send the tasks that are due, and return when to wake up again."""

    @abstractmethod
    def _waiting(self, now: float) -> Event | None:
        """Return for whom the run waits; None if it shows nothing."""
