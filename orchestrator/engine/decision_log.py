"""Writes each decision into the stream before it is applied, applies it, and sends the tasks that follow from it.

A replay applies the stored decisions through the same method, and sends nothing.
"""

from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass

from quorate.infra.runtime import Runtime
from quorate.learning.method import State
from quorate.orchestrator.engine import lost_tasks
from quorate.orchestrator.engine.events import (
    adapters,
    late_site_warnings,
    record_lost,
    record_postponed,
    site_facts,
)
from quorate.orchestrator.engine.increments import warn_of_latecomers
from quorate.orchestrator.engine.protected_rounds import ProtectedRounds
from quorate.orchestrator.engine.publisher import Publisher
from quorate.orchestrator.engine.refinement import Refinement
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.versions import Versions
from quorate.schemas.decisions import (
    Asked,
    Closed,
    Decision,
    Expired,
    Invited,
    Joined,
    Offline,
    Paused,
    Postponed,
    Refined,
    Resent,
    Retried,
    Sent,
    Started,
    Stopped,
)
from quorate.schemas.messages import ALL
from quorate.schemas.run_records import OpenTask


@dataclass(eq=False)
class DecisionLog:
    """The decisions of one run.

    instant: tasks run as soon as they are sent, in this process. after_commit: called when a version was committed.
    """

    runtime: Runtime
    state: RunState
    publisher: Publisher
    versions: Versions
    refinement: Refinement
    protected: ProtectedRounds | None
    instant: bool
    after_commit: Callable[[], None]

    def __post_init__(self) -> None:
        self.plan = self.versions.plan

    # --- deciding

    def decide(self, decision: Decision) -> None:
        """Write a decision into the stream, with what was known when it was made; then apply it."""
        at = self.runtime.bus.clock.now()
        made = decision.model_copy(update={"seen": self.state.cursor, "at": at})
        self.runtime.stream.append(self.publisher.run, "decision", made.model_dump_json())
        self.apply(decision, at)

    def ask(self, tasks: tuple[OpenTask, ...], group: str = ALL) -> None:
        """Ask these tasks of a group, all or none."""
        batch = self.state.rounds[group].batches if group in self.state.rounds else 0
        self.decide(Asked(version=self.state.version, group=group, batch=batch, tasks=tasks))
        self.send(tasks)

    def send(self, tasks: Iterable[OpenTask]) -> None:
        """Send open tasks. What the bus may not have taken stays unsent, and is sent again later."""
        if sent := tuple(task.task_id for task in tasks if self._publish(task)):
            self.decide(Sent(version=self.state.version, task_ids=sent))

    def give_up(self, task: OpenTask, reason: str) -> None:
        """Stop waiting for a task of which its worker has said nothing, and tell monitors."""
        if task.task_id not in self.state.held:
            lost_tasks.report(self.runtime, self.publisher.run, task, reason)
        self.decide(Expired(version=self.state.version, task_id=task.task_id, reason=reason))

    def close(self, group: str) -> None:
        """Close the round of a group with the accepted updates: commit, or send the merged model to be refined."""
        state = self.state
        counted = tuple((a.task_id, a.client) for a in state.accepted.values() if a.group == group)
        without = state.missing_clients(group)
        self.decide(Closed(version=state.version, group=group, counted=counted, without=without))
        if refining := state.closing.get(group):
            self.send([state.open[refining.task_id]])

    def _publish(self, task: OpenTask) -> bool:
        model = None if task.kind == "describe" else self.state.model_blobs[task.base][task.group]
        protection = self.protected.protection(task.clients) if self.protected else None
        is_last = task.base == self.state.version and self.state.has_last_version()
        setting = self.state.commit.setting
        if is_last and task.kind == "evaluate":
            setting = self.versions.last_setting or setting
        notice = self.versions.sums.notice(task)
        return self.publisher.send(task, setting, model, protection, is_last=is_last, notice=notice)

    # --- applying

    def apply(self, decision: Decision, at: float) -> None:
        """Do what a decision says, whether it was made now or before a restart. at: when it was made."""
        match decision:
            case Asked():
                self._ask(decision, at)
            case Sent():
                self.state.mark_sent(decision.task_ids)
            case Started():
                for task_id in decision.task_ids:
                    self.state.mark_started(task_id, at)
            case Resent():
                facts = {"task": decision.task_id, "attempt": decision.attempt, "reason": decision.reason}
                self.state.journal.record("resent", at, self.state.version, **facts)
                self.state.mark_resent(decision, at)
            case Expired():
                self._expire(decision, at)
            case Retried():
                self._retry(decision, at)
            case Stopped():
                self.versions.stop(decision.reason, at)
            case Joined() | Invited() | Offline() | Paused() | Postponed():
                self._apply_to_sites(decision, at)
            case Closed() if self.plan.method.refines(decision.version + 1):
                self.refinement.begin(decision, at)
            case Closed():
                self._commit(decision, at)
            case Refined():
                closed, refined = self.refinement.finish(decision, at)
                self._commit(closed, at, refined)

    def _apply_to_sites(self, decision: Joined | Invited | Offline | Paused | Postponed, at: float) -> None:
        state = self.state
        match decision:
            case Joined():
                self._join(decision, at)
            case Invited():
                for site in decision.sites:
                    state.invite(site, at)
                state.journal.record("invited", at, state.version, sites=list(decision.sites))
            case Offline():
                state.set_offline(decision.sites, at, decision.assumed)
            case Paused():
                state.begin_pause(decision.sites, at, self.pause_s(decision.sites), decision.reason)
            case Postponed():
                record_postponed(state, state.journal, decision, at)
                state.postpone(decision, at)

    def pause_s(self, absent: Collection[str]) -> float:
        """How long a pause for these sites may last."""
        limits = self.plan.experiment
        return min(limits.start_s, limits.pause_s) if self.state.may_start_without(absent) else limits.pause_s

    def _ask(self, decision: Asked, at: float) -> None:
        state = self.state
        if state.was_asked(decision) or any(state.knows(task.task_id) for task in decision.tasks):
            return  # a stream whose answer was lost may hold an entry twice
        state.add_tasks(decision, at, instant=self.instant)
        if any(task.kind == "evaluate" for task in decision.tasks) and not self.plan.experiment.privacy:
            state.nominate()  # a privacy budget does not cover the choice of the best version
        for task in decision.tasks:
            size = state.model_blobs[task.base][task.group].size
            facts = {"task": task.task_id, "base": task.base, "group": task.group, "bytes": size}
            for client in task.clients if task.kind == "train" else ():
                self.state.journal.record("asked", at, state.version, client, **facts)

    def _expire(self, decision: Expired, at: float) -> None:
        if task := self.state.expire(decision.task_id):
            record_lost(self.state, task, at, decision.reason)
            overdue_s = at - self.state.expires_at(task)
            if task.kind == "train" and 0 <= overdue_s < self.state.spec.deadline_s:  # else the loop was away itself
                self.state.ledger.give_up(task.clients)

    def _retry(self, decision: Retried, at: float) -> None:
        state, group = self.state, decision.group
        if decision.number > state.rounds[group].retries:
            state.retry(at, group)
            state.journal.record("retried", at, state.version, accepted=state.progress(group).accepted, group=group)

    def _join(self, decision: Joined, at: float) -> None:
        state = self.state
        if not state.awaits_description(decision.task_id):
            return  # a stream whose answer was lost may hold an entry twice
        state.finish_task(state.open[decision.task_id])
        if decision.description is None:
            state.refuse(decision.site, decision.refused, at)
            return
        state.add_site(decision.description)
        self.versions.introduce_clients()
        self.versions.store_last_setting()
        named = adapters(self.plan.method, decision.description.clients)
        facts = site_facts(decision.site, decision.description) | named
        self.state.journal.record("joined", at, state.version, **facts)
        warn_of_latecomers(state, decision.description.clients, at)
        for reason in late_site_warnings(self.plan, state.commit.descriptions):
            self.state.journal.record("warned", at, state.version, reason=reason)

    def _commit(self, closed: Closed, at: float, refined: State | None = None) -> None:
        if self.state.pause:
            self.state.end_pause(at)
        unanswered = self.state.unanswered()
        if closed.starts_anew:
            self.versions.start_anew(closed, at)
        else:
            self.versions.commit(closed, at, refined)
        for task in (task for task in unanswered if task.task_id not in self.state.open):
            if closed.starts_anew:
                lost_tasks.report(self.runtime, self.publisher.run, task, "the training has started anew")
            else:
                lost_tasks.report_outdated(self.runtime, self.publisher.run, self.state, task)
        self.after_commit()
