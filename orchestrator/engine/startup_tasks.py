"""Sends the tasks that precede version 0, and waits for their answers: for `start_s`, or longer if it must."""

from collections import defaultdict
from collections.abc import Callable, Collection
from functools import cached_property
from math import inf

from quorate.infra.runtime import Runtime
from quorate.infra.state_store.stream import Entry
from quorate.orchestrator.engine import awaited_clients, site_status
from quorate.orchestrator.engine.events import record_postponed
from quorate.orchestrator.engine.listener import ALL_ATTEMPTS, Listener
from quorate.orchestrator.engine.liveness import LivenessMonitor
from quorate.orchestrator.engine.next_step import Outlook, may_pause, next_start_step
from quorate.orchestrator.engine.publisher import OUTPUTS, Publisher
from quorate.orchestrator.engine.registration import dispensable_needs, is_refusal, refusal, why_refused
from quorate.orchestrator.engine.site_monitor import SiteMonitor, gives_up_offline_sites, silence_s
from quorate.orchestrator.engine.task_state import ATTEMPTS, Pause, TaskState
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.preflight import needs_all_sites
from quorate.orchestrator.privacy import key_holder_client
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.lease import RENEW_EVERY_S, Lease
from quorate.schemas.decisions import Expired, Postponed, Resent
from quorate.schemas.events import Trouble
from quorate.schemas.experiment import START_S
from quorate.schemas.messages import ALL, BlobRef, Manifest, TaskFailure
from quorate.schemas.privacy import Protection
from quorate.schemas.run_records import Event, OpenTask, Round

ABSENT_S = 30.0
"""How long a run that can do without a site waits for it to take its task. A worker needs about as long to start."""

DOOMED_S = 5.0
"""How long a run that looks doomed waits for that. A site that is there may turn out to have several clients."""


class StartupTasks(TaskState, Listener):
    """Sends the first tasks of a run and handles their answers.

    answers: the manifest of each task by id, or why a worker says that it cannot be done.
    given_up: why the expired tasks have failed in every attempt. failures: when each task of a site has failed.
    """

    def __init__(self, plan: Plan, runtime: Runtime, lease: Lease, liveness: LivenessMonitor, journal: Journal) -> None:
        super().__init__(plan.experiment.rounds, rounds={ALL: Round(since=runtime.bus.clock.now())})
        self.plan, self.runtime, self.lease, self.liveness, self.journal = plan, runtime, lease, liveness, journal
        self.run, self.clock, self.start_s = lease.run, runtime.bus.clock, plan.experiment.start_s
        self.publisher = Publisher(self.run, plan.experiment, runtime.blobs, runtime.bus)
        self.failures: defaultdict[str, list[float]] = defaultdict(list)
        self.state, self.monitor = self, SiteMonitor(runtime.state, self._silence_s())

    def _silence_s(self) -> float:
        """How long a site may be offline: as in the rounds, unless the experiment has chosen how long to wait."""
        if self.start_s != START_S:
            return self.start_s
        return max(silence_s(self.plan.experiment), 0 if self.spec.waits_for_slow_sites else ABSENT_S)

    def record_offline(self, encoding: Collection[str] = ()) -> tuple[str, ...]:
        """Record and return the sites that still owe an answer and have no worker. encoding: may be between tasks."""
        offline = tuple(sorted(site for site in self._without_worker() if site in self.offline or site not in encoding))
        for site in offline:
            self.journal.record("offline", self.clock.now(), 0, site=site)
        return offline

    def _without_worker(self) -> set[str]:
        return {site for site, signs in self.signs.items() if site and signs.lacks_worker}

    def ask(
        self, asked: list[OpenTask], setting: BlobRef, judge: Callable[[set[str]], Outlook] = lambda _: Outlook()
    ) -> dict[str, Manifest | str]:
        """Send tasks and return their answers. Tasks whose answer is in the stream already are not sent.

        judge: is given the absent sites in every turn.
        """
        self.answers: dict[str, Manifest | str] = {}
        self.given_up, self.expired, self.asked, self.setting = list[str](), {}, asked, setting
        self.open.clear()
        self.open.update({task.task_id: task for task in asked})
        self.read(self.clock.now())
        self.settle(self.clock.now())
        self.began, self.end, self.pause = self.clock.now(), self.clock.now() + self.start_s, None
        while True:
            self.outlook = judge(absent := self._absent_sites())
            until = self._derive_statuses(now := self.clock.now())
            pause_s = self._pause_s(now, self.offline)
            match next_start_step(self, self.outlook, would_pause=pause_s > 0):
                case "listen":
                    self.listen(until)
                case "pause":
                    self.begin_pause(absent, now, pause_s, awaited_clients.pause_reason(self, absent, {}, now))
                case "resume":
                    self._resume(now)
                case "end":
                    return self.answers

    def _derive_statuses(self, now: float) -> float:
        """Return when the wait or the pause ends unless a site stirs."""
        is_idle = all(task.started_at is None for task in self.open.values())
        end = min(self.end, self.began + self.outlook.idle_s) if is_idle else self.end
        wait = site_status.StartWait(self.start_s, end, self.outlook.awaits_offline)
        owing = {task.site for task in self.open.values()}
        self.statuses = {site: site_status.at_start(self, site, wait, self.monitor, now) for site in owing}
        return max([now, *(status.until for status in self.statuses.values())])

    def _pause_s(self, at: float, offline: Collection[str]) -> float:
        """How long the run would pause for the absent sites, if its wait ended then and these were offline."""
        absent, experiment = self._absent_sites(), self.plan.experiment
        is_given_up = gives_up_offline_sites(experiment) and absent.issubset(offline)
        is_needed = self.outlook.needs_absent and not is_given_up
        return experiment.pause_s + max(0.0, self.end - at) if is_needed and may_pause(self, absent, at) else 0.0

    def _resume(self, now: float) -> None:
        """End the pause, and wait once more, because the outage may be over for the other sites too."""
        self.end_pause(now if self.awaited_sites(now) else None)
        for site in self.offline:
            self.signs[site].silent_since = now
        self.offline, self.pause = frozenset(), Pause(frozenset(), now, now)  # this wait has had its pause
        self.began, self.end = now, max(self.end, now + min(self.start_s, ABSENT_S))

    def _absent_sites(self) -> set[str]:
        """The sites that owe all their answers; in a pause, those of its sites that still owe one."""
        owing = {task.site for task in self.open.values() if task.site}
        if self.pause and self.pause.sites:
            return owing & self.pause.sites
        return owing - {task.site for task in self.asked if task.task_id in self.answers}

    def _waiting(self, now: float) -> Event | None:
        """The limit covers the wait, the pause, and one more wait."""
        until = self._derive_statuses(now)
        if (pause_s := self._pause_s(until, self._without_worker())) or self.awaited_sites(now):
            until += pause_s + min(self.start_s, ABSENT_S)
        if needs_all_sites(self.plan) and not self.sites_asked_to("describe"):
            until = inf  # round 1 would wait for the same sites again
        busy, off = awaited_clients.busy_sites(self, now), self.sites_that_are("silent", "gone")
        return awaited_clients.in_pause(self, now, until) or awaited_clients.at_start(
            self.open.values(), now, until, self.excuses, self.activity_of, busy=busy, off=off
        )

    def _send_due(self, now: float) -> float:
        due = self.unsent(now)
        self.mark_sent([t.task_id for t in due if self.publisher.send(t, self.setting, None, self._protection)])
        return now + RENEW_EVERY_S

    @cached_property
    def _protection(self) -> Protection | None:
        """Tells sites the key holder, so that they can refuse it before they describe their data."""
        if not (self.plan.experiment.sites and self.plan.experiment.secure_aggregation):
            return None
        return Protection(public_key=key_holder_client.connect(self.runtime.key_holder).public_key())

    def _note_health(self, started: list[OpenTask], lost: list[OpenTask], now: float) -> None:
        for task in started:
            self.mark_started(task.task_id, now)

    def settle(self, now: float) -> None:
        """As Listener."""
        self.offline = self.monitor.check(self, now)

    def dispatch(self, entry: Entry) -> None:
        """As Listener."""
        if not isinstance(answer := self._content(entry), Manifest | TaskFailure):
            return
        self._hear(answer)
        if isinstance(answer, Manifest):
            self._take_manifest(answer, entry.at)
        elif task := self._retry_unless_final(answer, entry.at):
            self._take_failure(task, answer, entry.at)

    def _take_manifest(self, manifest: Manifest, at: float) -> None:
        task = self.open.get(manifest.task_id)
        if task is None or manifest.run != self.run:
            return
        expected = [OUTPUTS[task.kind]] if task.kind in OUTPUTS else []
        is_granted = all(keys.is_output(blob, self.run, task) for blob in manifest.outputs.values())
        if list(manifest.outputs) == expected and is_granted:
            self._answer(task, manifest)
            facts = {"encodes": manifest.encodes, "seconds": manifest.seconds, "worker": manifest.worker}
            self.journal.record("answered", at, 0, task=manifest.task_id, **facts)

    def _take_failure(self, task: OpenTask, failure: TaskFailure, at: float) -> None:
        if task.kind == "describe" and dispensable_needs(refusal(failure.message), self.plan.first_setting):
            return self._answer(task, refusal(failure.message))  # it is asked again, without what it lacks
        reason = why_refused(failure.message, self.plan.first_setting)
        self._answer(task, reason)
        if task.site and is_refusal(failure, task.site):
            self.refuse(task.site, reason, at)
        else:
            self._show_dropout(task, reason)

    def _show_dropout(self, task: OpenTask, reason: str) -> None:
        """Name a site that cannot describe its data at once, because the wait for the others may take days."""
        if task.site and task.kind == "describe" and task.site not in self.troubles:
            self.signs[task.site].trouble = Trouble(kind="refusal", reason=reason[:500])

    def _answer(self, task: OpenTask, answer: Manifest | str) -> None:
        del self.open[task.task_id]
        self.answers[task.task_id] = answer

    def _note_failure(self, failure: TaskFailure, at: float) -> str:
        self.failures[failure.task_id].append(at)
        return failure.message

    def _keeps_waiting(self, task: OpenTask, reason: str, now: float, *, pending: bool) -> bool:
        """At a site only failures within `start_s` count, because an outage loses tasks and lets grants expire."""
        failures = sum(at > now - self.start_s for at in self.failures[task.task_id])
        return pending or (task.site is not None and failures < ATTEMPTS)

    def _decide(self, decision: Resent | Postponed | Expired) -> None:
        """The start logs no decisions: a new loop makes them again from the answers in the stream."""
        match decision:
            case Resent():
                self.mark_resent(decision, self.clock.now())
            case Postponed():
                record_postponed(self, self.journal, decision, self.clock.now())
                self.postpone(decision, self.clock.now())
            case Expired():
                task = self.expired[decision.task_id] = self.open.pop(decision.task_id)
                reason = decision.reason.removesuffix(ALL_ATTEMPTS)
                self.given_up.append(f"{task.kind} failed at {task.site or 'the pool'}{ALL_ATTEMPTS}: {reason}")
                self._show_dropout(task, reason)
