"""Sends the tasks that precede version 0, and waits for their answers: for `start_s`, or longer if it must."""

from collections import defaultdict
from collections.abc import Callable, Collection
from functools import cached_property

from quorate.infra.runtime import Runtime
from quorate.orchestrator.engine import awaited_clients, lost_tasks
from quorate.orchestrator.engine.events import read, record_postponed
from quorate.orchestrator.engine.liveness import WORKER_GONE, LivenessMonitor
from quorate.orchestrator.engine.publisher import OUTPUTS, Publisher
from quorate.orchestrator.engine.registration import OLDER_GATE, OTHER_VERSION, is_refusal, postponed, refusal
from quorate.orchestrator.engine.senders import why_foreign
from quorate.orchestrator.engine.site_monitor import SiteMonitor, gives_up_offline_sites, silence_s
from quorate.orchestrator.engine.task_state import ATTEMPTS, KEY_GONE, OUTLASTED, TaskState
from quorate.orchestrator.experiment import constant_rules
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.privacy import key_holder_client
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.lease import RENEW_EVERY_S, Lease
from quorate.orchestrator.storage.outages import rule_out_outage
from quorate.schemas.decisions import Resent
from quorate.schemas.events import Trouble
from quorate.schemas.experiment import START_S
from quorate.schemas.messages import BlobRef, Manifest, TaskFailure
from quorate.schemas.privacy import Protection
from quorate.schemas.rounds import stretched
from quorate.schemas.run_records import OpenTask
from quorate.schemas.zero_shot_share import may_unmix

ABSENT_S = 30.0
"""How long a run that can do without a site waits for it to take its task. A worker needs about as long to start."""

DOOMED_S = 5.0
"""How long a run that looks doomed waits for that. A site that is there may turn out to have several clients."""


class StartupTasks(TaskState):
    """Sends the first tasks of a run and handles their answers.

    answers: the manifest of each task by id, or why a worker says that it cannot be done.
    given_up: why the expired tasks have failed in every attempt. failures: when each task of a site has failed.
    """

    def __init__(self, plan: Plan, runtime: Runtime, lease: Lease, liveness: LivenessMonitor, journal: Journal) -> None:
        super().__init__(plan.experiment.rounds)
        self.plan, self.runtime, self.lease, self.liveness, self.journal = plan, runtime, lease, liveness, journal
        self.run, self.clock, self.start_s = lease.run, runtime.bus.clock, plan.experiment.start_s
        self.publisher = Publisher(self.run, plan.experiment, runtime.blobs, runtime.bus)
        self.failures: defaultdict[str, list[float]] = defaultdict(list)
        self.monitor = SiteMonitor(runtime.state, self._silence_s())

    def _silence_s(self) -> float:
        """How long a site may be offline: as in the rounds, unless the experiment has chosen how long to wait."""
        if self.start_s != START_S:
            return self.start_s
        return max(silence_s(self.plan.experiment), 0 if self.spec.waits_for_slow_sites else ABSENT_S)

    def record_offline(self, encoding: Collection[str] = ()) -> tuple[str, ...]:
        """Record and return the sites that still owe an answer and have no worker. encoding: may be between tasks."""
        silent = self.monitor.silent_since.keys() - self.monitor.claimed
        offline = tuple(sorted(site for site in silent if site in self.offline or site not in encoding))
        for site in offline:
            self.journal.record("offline", self.clock.now(), 0, site=site)
        return offline

    def are_off(self, sites: Collection[str]) -> bool:
        """Whether none of these sites shows a sign of life, or waits for its owner."""
        silent = self.monitor.silent_since.keys() - self.monitor.claimed
        return all(site in self.offline or (site in silent and site not in self.troubles) for site in sites)

    def ask(
        self,
        asked: list[OpenTask],
        setting: BlobRef,
        *,
        needs: Callable[[Collection[str]], bool] = lambda _: False,
        has_plenty: Callable[[], bool] = lambda: False,
        is_doomed: Callable[[Collection[str]], bool] = lambda _: False,
        awaits_offline: Callable[[], bool] = lambda: False,
        is_over: Callable[[], bool] = lambda: False,
    ) -> dict[str, Manifest | str]:
        """Send tasks and return their answers. Tasks whose answer is in the stream already are not sent.

        needs: whether the run must pause for these sites, which are offline or silent after `start_s`.
        has_plenty: whether the answers so far are so good that absent sites get only ABSENT_S.
        is_doomed: whether they are so bad that these silent sites cannot save the run.
        awaits_offline: whether even offline sites get all of `start_s`.
        is_over: whether to return at once, whatever is still open.
        """
        self.answers: dict[str, Manifest | str] = {}
        self.given_up, self.expired, self.setting = list[str](), {}, setting
        self.awaits_offline, self.is_over = awaits_offline, is_over
        self.open.clear()
        self.open.update({task.task_id: task for task in asked})
        self._listen(self.clock.now())
        end = self.clock.now() + self.start_s
        self._wait(self.start_s, has_plenty, is_doomed)
        silent = self._open_sites() - {task.site for task in asked if task.task_id in self.answers}
        pause_s = self.plan.experiment.pause_s + max(0.0, end - self.clock.now())
        is_given_up = gives_up_offline_sites(self.plan.experiment) and silent <= self.offline
        if silent and pause_s and not is_given_up and needs(silent) and not is_over():
            self._pause(silent, needs, pause_s)
            self._wait(max(end - self.clock.now(), min(self.start_s, ABSENT_S)), has_plenty, is_doomed)
        return self.answers

    def _wait(
        self, seconds: float, has_plenty: Callable[[], bool], is_doomed: Callable[[Collection[str]], bool]
    ) -> None:
        began = self.clock.now()
        while self.open and (now := self.clock.now()) < (end := self._extended(began + seconds)):
            is_offline = all(task.site in self.offline for task in self.open.values())
            if self.is_over() or (is_offline and not self.awaits_offline()):
                return
            is_idle = all(task.started_at is None for task in self.open.values())
            if now >= began + ABSENT_S and is_idle and has_plenty():
                return
            if now >= began + DOOMED_S and is_idle and is_doomed(self._open_sites()):
                return
            self._take_turn(end)

    def _extended(self, end: float) -> float:
        """The end of a wait. A site that works has `start_s` from its last advance, but ten times that at most."""
        ends = (
            min(self.advanced_at(task) + self.start_s, task.started_at + stretched(self.start_s))
            for task in self.open.values()
            if task.site and task.started_at is not None
        )
        return max([end, *ends])

    def _pause(self, silent: set[str], needs: Callable[[Collection[str]], bool], pause_s: float) -> None:
        """Wait while the run needs those of these sites that have open tasks, at most for `pause_s`."""
        pause = self.begin_pause(silent, self.clock.now(), pause_s)
        reason = awaited_clients.pause_reason(self, silent, {})
        self.journal.record("paused", pause.since, 0, sites=sorted(silent), reason=reason)
        while (absent := silent & self._open_sites()) and needs(absent) and self.clock.now() < pause.until:
            self._take_turn(pause.until)
        self.end_pause()
        self.monitor.restart(self.offline, self.clock.now())  # the outage may be over for the others too
        self.offline = frozenset()
        if (now := self.clock.now()) < pause.until:
            self.journal.record("resumed", now, 0, seconds=now - pause.since)

    def _open_sites(self) -> set[str]:
        return {task.site for task in self.open.values() if task.site}

    def _take_turn(self, until: float) -> None:
        now = self.clock.now()
        if self.lease.renewal_due():
            self._check_health(now)
            self.busy = self.monitor.busy(self, now)
            waiting = awaited_clients.in_pause(self, now) or awaited_clients.at_start(
                self.open.values(), now, until, self.excuses, self.activity_of, busy=self.busy
            )
            waiting = waiting or awaited_clients.for_nobody(now, 0)
            self.journal.announce(awaited_clients.with_troubles(waiting, self, self.run))
        due = self.unsent(now)
        self.mark_sent([t.task_id for t in due if self.publisher.send(t, self.setting, None, self._protection)])
        self._listen(min(until, now + RENEW_EVERY_S))

    @cached_property
    def _protection(self) -> Protection | None:
        """Tells sites the key holder, so that they can refuse it before they describe their data."""
        if not (self.plan.experiment.sites and self.plan.experiment.secure_aggregation):
            return None
        return Protection(public_key=key_holder_client.connect(self.runtime.key_holder).public_key())

    def _check_health(self, now: float) -> None:
        started, lost = self.liveness.check_health(self, self.lease)
        for task in started:
            self.mark_started(task.task_id, now)
        for task, reason in lost:
            lost_tasks.report_missing(self.runtime, self.run, task, reason)
            if reason == WORKER_GONE:
                self.monitor.suspect(task.site)
            self._retry(task, reason)

    def _listen(self, until: float) -> None:
        """Handle the messages that arrive until then."""
        for entry in self.runtime.stream.read(self.run, self.cursor, until):
            self.cursor = entry.id
            content = read(entry, self.journal, 0)
            if reason := why_foreign(entry, content, self):
                self.journal.record_ignored(entry.at, 0, reason)
            elif isinstance(content, Manifest | TaskFailure):
                self._take(content, entry.at)
        self.offline = self.monitor.check(self, self.clock.now())

    def _take(self, answer: Manifest | TaskFailure, at: float) -> None:
        self.note_trouble(answer)
        self.runtime.sent.hear(answer)
        if task := self.find(answer):
            self.monitor.hear(task.site)
        if isinstance(answer, Manifest):
            self._take_manifest(answer, at)
        else:
            self._take_failure(answer, at)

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

    def _take_failure(self, failure: TaskFailure, at: float) -> None:
        task = self.open.get(failure.task_id)
        if task is None or failure.attempt != task.attempt:
            return
        rule_out_outage(self.runtime.blobs, self.run, failure)
        if failure.pending and task.site:
            self._postpone(task, failure.message)
        elif self.publisher.has_outlived_keys(failure):
            self.mark_resent(Resent(version=0, task_id=task.task_id, attempt=task.attempt + 1, reason=KEY_GONE), at)
            self.journal.record("warned", at, 0, reason=OUTLASTED)
        elif failure.code == "client":
            reason = refusal(failure.message)
            if "this worker uses 0.3." in reason and self.plan.experiment.defaults != "0.3":
                reason = f'{reason.removesuffix(")")}, or add defaults: "0.3" to the experiment)'
            if reason.startswith(OTHER_VERSION):
                reason = constant_rules.against_older_site(self.plan) or reason
            self._answer(task, reason)
            experiment = self.plan.experiment
            may_go = experiment.use_all_labels or experiment.evaluate.tuning_images or may_unmix(experiment)
            may_go = may_go or bool(self.plan.penalty_unit) or constant_rules.may_repeat(self.plan)
            may_go = may_go or experiment.may_restart
            is_asked_again = reason == OLDER_GATE or (reason.startswith(OTHER_VERSION) and may_go)
            if task.site and is_refusal(failure, task.site) and not is_asked_again:
                self.refuse(task.site, reason, self.journal, at)
            elif not is_asked_again:
                self._show_dropout(task, reason)
        else:
            recent = [before for before in self.failures[task.task_id] if before > at - self.start_s]
            self.failures[task.task_id] = [*recent, at]
            self._retry(task, failure.message)

    def _show_dropout(self, task: OpenTask, reason: str) -> None:
        """Name a site that cannot describe its data at once, because the wait for the others may take days."""
        if task.site and task.kind == "describe":
            self.troubles.setdefault(task.site, Trouble(kind="refusal", reason=reason[:500]))

    def _answer(self, task: OpenTask, answer: Manifest | str) -> None:
        del self.open[task.task_id]
        self.answers[task.task_id] = answer

    def _retry(self, task: OpenTask, reason: str) -> None:
        """Begin a new attempt, or give the task up after the last one.

        At a site only failures within `start_s` count, because an outage loses tasks and lets their grants expire.
        """
        if (len(self.failures[task.task_id]) if task.site else self.attempts_used(task)) >= ATTEMPTS:
            self.expired[task.task_id] = self.open.pop(task.task_id)
            self.given_up.append(f"{task.kind} failed at {task.site or 'the pool'} ({ATTEMPTS} attempts): {reason}")
            self._show_dropout(task, reason)
        elif task.attempt >= ATTEMPTS:
            self._postpone(task, reason)
        else:
            again = Resent(version=0, task_id=task.task_id, attempt=task.attempt + 1, reason=reason)
            self.mark_resent(again, self.clock.now())

    def _postpone(self, task: OpenTask, reason: str) -> None:
        decision, now = postponed(task, 0, reason), self.clock.now()
        record_postponed(self, self.journal, decision, now)
        self.postpone(decision, now)
