"""The loop of a run: asks clients, listens to the stream, closes rounds, until the last version is committed.

After a crash it loads the last commit and replays the stream after it through the same code. It runs in one thread,
and one loop at a time holds the lease of a run (storage.lease).
"""

from collections.abc import Callable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from dataclasses import replace
from functools import partial
from math import inf

from quorate.infra.clock import VirtualClock
from quorate.infra.queues.bus import LocalBus
from quorate.infra.queues.early_scores import early_scores_to
from quorate.infra.runtime import Runtime
from quorate.orchestrator.engine import awaited_clients, round_rule, stragglers, validation
from quorate.orchestrator.engine.admission import Admission
from quorate.orchestrator.engine.aggregation import Aggregation
from quorate.orchestrator.engine.attendance import Attendance
from quorate.orchestrator.engine.decision_log import DecisionLog
from quorate.orchestrator.engine.delivery import Delivery
from quorate.orchestrator.engine.dispatch import Dispatcher
from quorate.orchestrator.engine.ledger import Ledger
from quorate.orchestrator.engine.liveness import LivenessMonitor
from quorate.orchestrator.engine.next_step import next_step, phase
from quorate.orchestrator.engine.notices import send_notices
from quorate.orchestrator.engine.protected_rounds import ProtectedRounds
from quorate.orchestrator.engine.publisher import Publisher
from quorate.orchestrator.engine.refinement import Refinement
from quorate.orchestrator.engine.replay import has_end, in_order_of_decisions
from quorate.orchestrator.engine.run_state import RunState
from quorate.orchestrator.engine.scheduler import Scheduler, failed_new_start
from quorate.orchestrator.engine.versions import Versions
from quorate.orchestrator.experiment.plan import Plan
from quorate.orchestrator.experiment.preflight import needs_all_sites
from quorate.orchestrator.simulation.simulator import Simulator
from quorate.orchestrator.storage.commits import Commits
from quorate.orchestrator.storage.journal import Journal
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.decisions import MEMBER_GONE, NO_SECOND_SUM, ON_HOLD, ON_REQUEST, SETTLED, Closed, Retried, Stopped
from quorate.schemas.errors import AggregationError, BlobExists, BlobMissing, Cancelled
from quorate.schemas.messages import Manifest
from quorate.schemas.run_records import Commit, Event


class Loop:
    """One run from a commit to its last version."""

    def __init__(
        self, plan: Plan, runtime: Runtime, commits: Commits, lease: Lease, watch: Callable[[Event], None]
    ) -> None:
        self.plan, self.runtime, self.commits, self.lease, self.run = plan, runtime, commits, lease, commits.run
        self.spec, self.clock = plan.experiment.rounds, runtime.bus.clock
        self.virtual = isinstance(self.clock, VirtualClock)
        self.simulator = simulator = Simulator.of(plan, virtual=self.virtual)
        self.journal = Journal(watch)
        self.state = state = RunState(
            self.spec, least=plan.least, trains=plan.method.traits.trains, journal=self.journal,
            ledger=Ledger(plan.privacy_budget.participations if plan.privacy_budget else None),
            once_per_version=plan.experiment.is_protected, joint_start=needs_all_sites(plan),
            is_masked=bool(plan.experiment.secure_aggregation), begins_with_moments=plan.method.begins_with_moments,
            demanded=plan.members,
        )  # fmt: skip
        state.policy = plan.straggler_policy
        self.protected = ProtectedRounds(plan, state, runtime, lease) if plan.experiment.is_protected else None
        self.admission = Admission(plan, commits, state, simulator, self.protected)
        aggregation = Aggregation(plan, commits, state, self.admission, self.protected, lease)
        self.versions = Versions(plan, commits, state, self.admission, aggregation, protected=self.protected)
        self.refinement = Refinement(plan, runtime.blobs, state, aggregation, instant=self.virtual)
        self.publisher = Publisher(self.run, plan.experiment, runtime.blobs, runtime.bus, images_of=state.images_of)
        self.decisions = DecisionLog(
            runtime, state, self.publisher, self.versions, self.refinement,
            protected=self.protected, instant=self.virtual, after_commit=self._clean_up,
        )  # fmt: skip
        self.scheduler = Scheduler(plan, state, self.decisions, self.clock, simulator)
        self.attendance = Attendance(plan, state, self.decisions)
        self.delivery = Delivery(state, commits, calibrates_by_test=plan.experiment.may_lack_validation)
        self.liveness = LivenessMonitor(self.run, runtime.state, runtime.bus, simulator)
        self.dispatcher = Dispatcher(self.attendance, self.delivery, lease, self.liveness)

    def load(self, commit: Commit, *, invite_again: bool = False) -> None:
        """Load the state of a commit. The next step replays what was decided after it.

        invite_again: then ask the sites that have refused.
        """
        self.replayed, self.invite_again = False, invite_again
        self.versions.load(commit)
        self.simulator.start_at(commit.began, {client for d in commit.descriptions for client in d.clients})
        self.dispatcher.undecided.clear()
        self.refinement.merged.clear()
        self.publisher.find_documents()
        self.clock.catch_up(commit.at)
        self.publisher.warn_of_keys(self.journal, commit.version, commit.descriptions)

    def run_to_end(self) -> None:
        """Run until the last version. Raises QuorumError, LeaseLost, Cancelled, and what stores and bus raise."""
        early_scores = early_scores_to(self._hear_early) if isinstance(self.runtime.bus, LocalBus) else nullcontext()
        with early_scores, awaited_clients.showing_key_holder(self.state, self.clock, self.run):
            while self.step():
                pass

    def step(self) -> bool:
        """Replay, if a commit was loaded; then evaluate, ask, close or listen, once. False if nothing is left to do."""
        self.replay()
        with self._adopting():
            send_notices(self.runtime.bus, self.state.commit, self.versions.sums.take_news())
            self._change_course()
            if self.state.has_last_version():
                self.refinement.require_success(self.commits)
            self.scheduler.evaluate()
            self.scheduler.hand_out()
            if self.state.has_last_version() and self.state.stopped != ON_HOLD:
                self.attendance.check(self.clock.now())
            match phase(self.state):
                case "train":
                    self.drain()
                    self._take_turn()
                case "deliver":
                    self.delivery.deliver(self.clock.now())
                    self.dispatcher.listen(self.state.open.next_due())
                case "end":
                    return False
        return True

    # --- after a restart, or when another loop was faster

    def replay(self) -> None:
        """Apply the stream after the commit without sending anything; then send what may not have been sent."""
        while not self.replayed:
            with self._adopting():
                self._replay()

    def _replay(self) -> None:
        read = partial(self.runtime.stream.read, self.run, until=self.clock.now())
        cursor = self.state.cursor
        if not (has_end(read, cursor) if self.virtual else self.runtime.state.load(self.run) is not None):
            self.liveness.start_over(self.state)
        for entry in in_order_of_decisions(read, self.state.cursor):
            self.clock.catch_up(entry.at)
            self.dispatcher.dispatch(entry, replaying=True)
            if self.lease.renewal_due():
                with suppress(Cancelled):  # until the journal has all that happened since the commit
                    self.liveness.renew(self.state, self.lease)
        self.liveness.renew(self.state, self.lease)
        self.state.resumed_at = self.clock.now()
        self.dispatcher.settle(self.clock.now())
        self.dispatcher.decide_replayed()
        self.attendance.invite(again=self.invite_again)
        self.attendance.check(self.clock.now())  # the run now expects the invited sites
        self.decisions.send(self.state.unsent(self.clock.now()))
        self.replayed = True

    @contextmanager
    def _adopting(self) -> Iterator[None]:
        """If another loop has committed, load its last commit. Raises LeaseLost; BlobMissing if there is none."""
        try:
            yield
        except (BlobExists, BlobMissing):
            last = self.commits.last()
            if last is None or last.version <= self.state.commit.version:
                raise
            is_whole = self.lease.renew(last.version)
            self.load(last)
            if not is_whole:
                self.liveness.start_over(self.state)

    # --- one turn

    def _take_turn(self) -> None:
        """Do what the round rule says for one of the groups; if it says to wait for all of them, listen.

        A refined model is committed first.
        """
        if decision := self.refinement.decision():
            return self.decisions.decide(decision)
        if stragglers.must_start_anew(self.state):  # a site has just joined, and the next step does that
            return
        if reason := self._why_stop():
            return self._stop(reason)
        self.attendance.require_floor()
        waits = [self.state.open.next_due()] if self.state.closing else []
        for group in self._groups_that_go_on():
            until = self._act(group)
            if until is None:
                return
            waits.append(until)
        self.dispatcher.listen(min(waits))

    def _change_course(self) -> None:
        """Do what `next_step` says, unless that is to stay in the present phase."""
        state = self.state
        if state.pause or state.expected:
            self.dispatcher.check_finish_flag()
        match next_step(state, self.scheduler.away, must_finish=self.dispatcher.must_finish):
            case "keep early model":
                self._end_with_early_model()
            case "finish":
                self._finish()
            case "go on":
                self._stop("")
                self._change_course()
            case "start anew":
                self.decisions.decide(Closed(version=state.version, counted=(), without=(), starts_anew=True))
            case "hold":
                for task in state.training_tasks():
                    self.decisions.give_up(task, "the run is on hold")
                self._stop(ON_HOLD)
            case "settle":
                self._stop(SETTLED)

    def _end_with_early_model(self) -> None:
        """End a stored run that was going to sum its constants again. Raises AggregationError."""
        state = self.state
        if state.is_first_round:  # the current version is untrained
            early = f"its early model is {self.run}@{state.version - 1}" if state.version > 1 else "it has no model yet"
            raise AggregationError(f"run {self.run} cannot go on: {NO_SECOND_SUM}", hint=f"{early}; start a new run")
        self._stop(NO_SECOND_SUM)

    def _finish(self) -> None:
        """Stop waiting for sites. Raises QuorumError."""
        state = self.state
        if state.first_version and state.is_first_round:
            raise failed_new_start(state, "it was ended")
        for site in state.awaited_sites(self.clock.now()):
            state.signs[site].is_suspect = True
        self._stop(ON_REQUEST)

    def _why_stop(self) -> str:
        """Why the current version should be the last one; else empty."""
        evaluate = self.plan.experiment.evaluate
        if evaluate.patience:
            reason = validation.why_stop(self.state.judged(), evaluate)
            may_stop = reason and stragglers.all_have_counted(self.state, self.scheduler.away())
            return reason if may_stop else ""
        return self.protected.why_stop() if self.protected else ""

    def _stop(self, reason: str) -> None:
        self.decisions.decide(Stopped(version=self.state.version, reason=reason))

    def _give_up(self, group: str) -> None:
        """End a run whose round stays below the floor. Raises QuorumError, unless its last version is the result."""
        if self.plan.experiment.simulate and self.state.lacking_members():
            return self._stop(MEMBER_GONE)
        spent = set(filter(self.state.ledger.is_exhausted, self.state.roster.sites))
        if not spent or len(spent | self.state.accepted_clients()) < self.spec.floor:
            raise self.scheduler.failed(group)
        self._stop(f"{len(spent)} owners have spent their privacy budget, and too few of the others answer")

    def _groups_that_go_on(self) -> list[str]:
        """Groups that may ask clients and close their rounds now.

        While a worker refines the model of a closed round, these are the others if the method `ensembles`, and else
        none. Rounds that are being refined make the next versions, so that no round closes after the last one.
        """
        closing, groups = self.state.closing, stragglers.groups_to_serve(self.state)
        if closing and not self.plan.method.traits.ensembles:
            return []
        left = self.state.last_version - self.state.version - len(closing)
        return [group for group in groups if group not in closing] if left > 0 else []

    def _act(self, group: str) -> float | None:
        """Ask clients of a group, or do what the round rule says; return until when to wait, or None if it has acted.

        A round that can close does so before anyone else is asked; but one that has just opened asks first.
        Raises QuorumError.
        """
        if self.spec.refill == "at_close" and self.scheduler.train(group):
            return None
        progress = replace(
            self.state.progress(group),
            next_return=self.scheduler.next_return(group),
            awaited_until=inf if stragglers.required_owners(self.state, group, self.clock.now()) else None,
        )
        verdict = round_rule.decide(self.scheduler.round_numbers(group, progress), progress, self.clock.now())
        if isinstance(verdict, round_rule.Wait | round_rule.Retry) and self.scheduler.train(group):
            return None
        match verdict:
            case round_rule.Wait():
                return verdict.until
            case round_rule.Close():
                self.decisions.close(group)
            case round_rule.Retry() if until := self._no_retry_until(group, progress):
                return until
            case round_rule.Retry() if self.state.rounds[group].retries >= self.spec.retries:
                self._give_up(group)
            case round_rule.Retry():
                number = self.state.rounds[group].retries + 1
                self.decisions.decide(Retried(version=self.state.version, group=group, number=number))
        return None

    def _no_retry_until(self, group: str, progress: round_rule.Progress) -> float | None:
        """Until when asking again would be of no use; None if the round can do so now."""
        state = self.state
        if state.pause and state.is_training_at(state.awaited_sites(self.clock.now()), group):
            return min(state.pause.until, progress.next_expiry)
        if stragglers.joining_sites(state) and len(state.willing_clients(group)) < self.spec.floor:
            return progress.next_expiry
        if progress.next_return < inf and state.members():  # a simulated member is away
            return progress.next_return
        is_blocked = not progress.in_flight and state.free_slots() <= 0  # other groups hold every slot
        return progress.next_expiry if is_blocked else None

    # --- listening

    def drain(self) -> None:
        """Handle everything that has arrived, so that a replay makes the same next decision."""
        while self.dispatcher.read(self.clock.now()):
            pass
        self.dispatcher.settle(self.clock.now())

    def _hear_early(self, manifest: Manifest) -> None:
        """Take the scores of a task that runs in this process, in the middle of that task."""
        self.delivery.hear(manifest)
        self.delivery.deliver(self.clock.now())

    # --- housekeeping

    def _clean_up(self) -> None:
        """Delete what is no longer needed now that a version is committed. Raises LeaseLost."""
        cursor = self.state.cursor  # renewing the lease may set it back
        self.liveness.renew(self.state, self.lease)
        self.dispatcher.check_finish_flag()
        self.state.garbage.collect(self.commits.blobs, self.state.commit)
        self.admission.forget()
        self.publisher.delete_documents(lambda id_: id_ not in self.state.open and id_ not in self.state.expired)
        self.runtime.stream.trim(self.run, cursor)
