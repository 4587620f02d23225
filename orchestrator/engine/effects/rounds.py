"""Performs the actions of a run that has version 0. `RoundEffects.handlers` says which method does what."""

from collections.abc import Iterator

from quorate.learning.method import State
from quorate.orchestrator.engine.core import actions, facts
from quorate.orchestrator.engine.core.actions import Action
from quorate.orchestrator.engine.core.admission import STARTED_ANEW
from quorate.orchestrator.engine.effects import awaited_clients, lost_tasks, unwanted_tasks
from quorate.orchestrator.engine.effects.admission import Admission
from quorate.orchestrator.engine.effects.aggregation import Aggregation
from quorate.orchestrator.engine.effects.context import Context, Effects
from quorate.orchestrator.engine.effects.delivery import Delivery
from quorate.orchestrator.engine.effects.protected_rounds import ProtectedRounds
from quorate.orchestrator.engine.effects.publisher import Publisher
from quorate.orchestrator.engine.effects.refinement import Refinement
from quorate.orchestrator.engine.effects.registration import Registration
from quorate.orchestrator.engine.effects.versions import Versions
from quorate.schemas import decisions
from quorate.schemas.causes import Reason
from quorate.schemas.decisions import Closed
from quorate.schemas.messages import Manifest, TaskFailure
from quorate.schemas.run_records import Commit, OpenTask


class RoundEffects(Effects):
    """The parts that make the versions after version 0."""

    def __init__(self, context: Context) -> None:
        experiment = context.plan.experiment
        runtime = context.runtime
        self.context = context
        self.state = context.state
        self.protected = ProtectedRounds(context)
        self.admission = Admission(context, self.protected)
        self.aggregation = Aggregation(context, self.admission, self.protected)
        self.versions = Versions(context, self.admission, self.aggregation, self.protected)
        self.refinement = Refinement(context, self.aggregation)
        self.registration = Registration(context, self.versions)
        self.delivery = Delivery(context)
        self.publisher = Publisher(context.run, experiment, runtime.blobs, runtime.bus, images_of=self.state.images_of)
        self.handlers = {
            actions.Send: self._send,
            actions.Admit: self.admission.admit,
            decisions.Closed: self._close,
            actions.CheckRefinement: self.refinement.check,
            decisions.Refined: self._commit_refined,
            actions.Register: self.registration.register,
            decisions.Joined: self.registration.welcome,
            decisions.Stopped: lambda _: self.versions.store_last_setting(),
            facts.EvaluationPlanned: self._require_refinement,
            facts.HealthChecked: self._after_health_check,
            facts.Waiting: lambda waiting: self.delivery.deliver(waiting.at),
            facts.Observed: self._look_for_finish_flag,
            decisions.Offline: self._look_for_finish_flag,
            decisions.Paused: self._look_for_finish_flag,
            actions.Show: self._show,
            actions.ReportLost: lambda lost: lost_tasks.report(runtime, context.run, lost.task, lost.reason),
        }

    def load(self, commit: Commit, *, invites_again: bool) -> Iterator[Action]:
        """Load a commit. Raises BlobError."""
        context = self.context
        context.simulator.start_at(commit.began, {client for site in commit.descriptions for client in site.clients})
        yield from self.versions.load(commit, invites_again=invites_again)
        self.protected.require_same_members()
        self.publisher.find_documents()
        context.clock.catch_up(commit.at)
        self.publisher.warn_of_keys(context.journal, commit.version, commit.descriptions)

    # --- tasks and their answers

    def _send(self, send: actions.Send) -> Iterator[Action]:
        """What the bus may not have taken stays unsent, and is sent again later."""
        if sent := tuple(task.task_id for task in send.tasks if self._publish(task)):
            yield decisions.Sent(version=self.state.version, task_ids=sent)

    def _publish(self, task: OpenTask) -> bool:
        state = self.state
        model = None if task.kind == "describe" else state.model_blobs[task.base][task.group]
        instructions = None if task.kind == "evaluate" else self.protected.instructions(task.clients)
        is_last = task.base == state.version and state.has_last_version()
        setting = state.commit.setting
        if is_last and task.kind == "evaluate":
            setting = self.versions.last_setting or setting
        return self.publisher.send(task, setting, model, instructions, is_last=is_last)

    def receive(self, manifest: Manifest, at: float) -> Iterator[Action]:
        """As Effects."""
        self.delivery.hear(manifest)
        if manifest.early:
            return
        task = self.state.open.get(manifest.task_id)
        if task and task.kind == "merge" and manifest.run == self.context.run:
            yield self.refinement.answer(task, manifest, at)
        else:
            yield self.admission.receive(manifest, at)

    def fail(self, task: OpenTask, failure: TaskFailure, at: float) -> Iterator[Action]:
        """As Effects. Raises RunFailed if the run cannot read its own data."""
        yield facts.Failed(task, failure, at)
        if task.kind not in ("describe", "merge"):
            self.admission.discard(task, failure.message, is_unreadable=failure.unreadable)

    def hear_early(self, manifest: Manifest) -> None:
        """As Effects. The task runs in this process, and is not over yet."""
        self.delivery.hear(manifest)
        self.delivery.deliver(self.context.clock.now())

    # --- the next version

    def _close(self, closed: Closed) -> Iterator[Action]:
        assert closed.at is not None
        if self.context.plan.method.refines(closed.version + 1):
            yield self.refinement.begin(closed, closed.at)
        else:
            yield from self._commit(closed, closed.at)

    def _commit_refined(self, refined: decisions.Refined) -> Iterator[Action]:
        assert refined.at is not None
        closed, model = self.refinement.finish(refined, refined.at)
        yield facts.RefinementEnded(refined.group, refined.at)
        yield from self._commit(closed, refined.at, model)

    def _commit(self, closed: Closed, at: float, refined: State | None = None) -> Iterator[Action]:
        yield facts.Merging(at)
        unanswered = self.state.unanswered()
        if closed.starts_anew:
            yield from self.versions.start_anew(closed, at)
        else:
            yield from self.versions.commit(closed, at, refined)
        for task in (task for task in unanswered if task.task_id not in self.state.open):
            if closed.starts_anew:
                reason = Reason.of(STARTED_ANEW.reason, "the training has started anew")
                lost_tasks.report(self.context.runtime, self.context.run, task, reason)
            else:
                lost_tasks.report_outdated(self.context.runtime, self.context.run, self.state, task)
        yield from self._clean_up()

    def _clean_up(self) -> Iterator[Action]:
        """Delete what is no longer needed now that a version is committed. Raises LeaseLost."""
        context = self.context
        state = self.state
        cursor = state.cursor  # renewing the lease may set it back
        yield from context.liveness.renew(state, context.lease)
        yield self._finish_flag()
        context.garbage.collect(context.commits.blobs, state.commit)
        self.admission.forget()
        self.publisher.delete_documents(lambda task_id: task_id not in state.open and task_id not in state.expired)
        context.runtime.stream.trim(context.run, cursor)

    def _require_refinement(self, planned: facts.EvaluationPlanned) -> None:
        """A run without any successful refinement fails before its last version is scored."""
        if planned.is_last:
            self.refinement.require_success()

    # --- waiting

    def _after_health_check(self, checked: facts.HealthChecked) -> Iterator[Action]:
        unwanted_tasks.withdraw(self.context.runtime.sent, self.state)
        yield self._finish_flag()

    def _look_for_finish_flag(self, _: Action) -> Iterator[Action]:
        """A run that waits for sites must end at once on request."""
        if self.state.pause or self.state.expected_sites():
            yield self._finish_flag()

    def _finish_flag(self) -> facts.FinishFlag:
        return facts.FinishFlag(self.context.runtime.state.flagged(self.context.run, "finish"))

    def _show(self, show: actions.Show) -> None:
        """A hold is shown only once its model is delivered."""
        self.delivery.deliver(show.at)
        if not self.state.rules.is_instant:
            awaited_clients.show_rounds(self.context, show.at, self.delivery.delivered)
