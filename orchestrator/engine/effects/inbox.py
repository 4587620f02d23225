"""Turns what reaches a run into facts: the entries of its stream, heartbeats, and the claims of sites."""

from collections.abc import Iterator
from contextlib import suppress
from functools import partial
from math import inf

from pydantic import ValidationError

from quorate.infra.state_store.state import claim_name, disk_faults, hung_sites
from quorate.infra.state_store.stream import REFUSED, Entry
from quorate.orchestrator.engine.core import facts, site_status
from quorate.orchestrator.engine.core.actions import Action, Admit, Show, Wait
from quorate.orchestrator.engine.core.admission import failed_task
from quorate.orchestrator.engine.core.state import Phase
from quorate.orchestrator.engine.effects import lost_tasks, replay
from quorate.orchestrator.engine.effects.context import Context, Effects
from quorate.orchestrator.engine.effects.publisher import has_outlived_keys
from quorate.orchestrator.engine.effects.senders import why_foreign, with_own_weights
from quorate.orchestrator.engine.effects.unwanted_tasks import is_too_late
from quorate.orchestrator.storage.lease import RENEW_EVERY_S
from quorate.orchestrator.storage.outages import rule_out_outage
from quorate.schemas.causes import Cause, Reason
from quorate.schemas.decisions import Closed, Decision, Started, read_entry
from quorate.schemas.errors import Cancelled
from quorate.schemas.messages import Manifest, TaskFailure
from quorate.schemas.protocol import WIRE
from quorate.schemas.run_records import OpenTask
from quorate.schemas.waiting import KEY_HOLDER
from quorate.workers.execution.site import CLAIM_S


class Inbox:
    """Listens for one run. effects: say what an answer means, which differs between the start and the rounds."""

    def __init__(self, context: Context, effects: Effects) -> None:
        self.context = context
        self.state = context.state
        self.clock = context.clock
        self.effects = effects
        self._polled_at = -inf
        self._shown_troubles: object = None

    def wait(self, wait: Wait) -> Iterator[Action]:
        """Check the workers' health, say for whom the run waits, and listen until something arrives or is due."""
        if is_check_due := self.context.lease.renewal_due():
            yield from self._check_health()
            yield facts.HealthChecked(self.clock.now())
        troubles = site_status.troubles(self.state), self.state.refusals()
        if is_check_due or troubles != self._shown_troubles:  # short rounds never get a check
            self._shown_troubles = troubles
            yield Show(self.clock.now())
        yield facts.Waiting(self.clock.now())
        for entry in self._entries(min(wait.until, self._wake_at(self.clock.now()))):
            yield from self._take(entry)
        yield from self._observe(is_drained=False)

    def drain(self) -> Iterator[Action]:
        """Take in everything that has arrived."""
        while entries := self._entries(self.clock.now()):
            for entry in entries:
                yield from self._take(entry)
        yield from self._observe(is_drained=True)

    def replay(self) -> Iterator[Action]:
        """Take in the stream after the commit, with the decisions of the last loop."""
        context = self.context
        read = partial(context.runtime.stream.read, context.run, until=self.clock.now())
        if self.state.rules.is_instant:
            is_whole = replay.has_end(read, self.state.cursor)
        else:
            is_whole = context.runtime.state.load(context.run) is not None
        if not is_whole:
            yield context.liveness.start_over(self.state)
        for entry in replay.in_order_of_decisions(read, self.state.cursor):
            self.clock.catch_up(entry.at)
            yield from self._take(entry)
            if context.lease.renewal_due():
                with suppress(Cancelled):  # until the journal has all that happened since the commit
                    yield from context.liveness.renew(self.state, context.lease)
        yield from context.liveness.renew(self.state, context.lease)
        yield facts.Replayed(self.clock.now())
        yield from self._observe(is_drained=False)

    # --- the stream

    def _entries(self, until: float) -> list[Entry]:
        return self.context.runtime.stream.read(self.context.run, self.state.cursor, until)

    def _take(self, entry: Entry) -> Iterator[Action]:
        """Outside a replay, decisions were applied when they were made."""
        yield facts.CursorMoved(entry.id)
        content = self._content(entry)
        if isinstance(content, Manifest):
            yield from self._take_manifest(with_own_weights(entry, content, self.state.descriptions), entry.at)
        elif isinstance(content, TaskFailure):
            yield from self._take_failure(content, entry.at)
        elif content and self.state.phase is Phase.REPLAY:
            yield from self._take_decision(content, entry.at)

    def _content(self, entry: Entry) -> Manifest | TaskFailure | Decision | None:
        """What an entry says. One that is refused, unreadable or of the wrong site is recorded as ignored."""
        if entry.author == REFUSED:
            self._ignore(entry.at, Cause.UNSIGNED.reason(entry.body))
            return None
        try:
            content = read_entry(entry.author, entry.body)
        except ValidationError as e:
            self._ignore(entry.at, Cause.UNREADABLE.reason(f"unreadable {entry.author}: {e.errors()[0]['msg']}"))
            return None
        if reason := why_foreign(entry, content, self.state, self.state.descriptions):
            self._ignore(entry.at, Cause.WRONG_SENDER.reason(reason))
            return None
        return content

    def _ignore(self, at: float, reason: Reason) -> None:
        self.context.journal.record_ignored(at, self.state.version, reason)

    def _take_manifest(self, manifest: Manifest, at: float) -> Iterator[Action]:
        if not manifest.early:
            self.context.runtime.sent.hear(manifest)
            yield facts.Heard(manifest)
        yield from self.effects.receive(manifest, at)

    def _take_failure(self, failure: TaskFailure, at: float) -> Iterator[Action]:
        self.context.runtime.sent.hear(failure)
        yield facts.Heard(failure)
        if (task := failed_task(self.state, failure)) is None:
            return
        rule_out_outage(self.context.runtime.blobs, failure.run, failure)
        if setback := self._setback(task, failure, at):
            yield setback
        else:
            yield from self.effects.fail(task, failure, at)

    def _setback(self, task: OpenTask, failure: TaskFailure, at: float) -> facts.Setback | None:
        """None if the worker says that the task cannot be done at all."""
        if failure.wire != WIRE:  # it was sent before this coordinator was upgraded
            return facts.Setback(task.task_id, Cause.OTHER_PROTOCOL.reason(failure.wire), at)
        if failure.pending:
            return facts.Setback(task.task_id, failure.reason, at, is_pending=True)
        if has_outlived_keys(self.context.runtime.blobs, failure):
            return facts.Setback(task.task_id, Cause.KEYS_RENEWED.reason(), at)
        if failure.code == "client":
            return None
        words = failure.message if self.state.start else f"{failure.code}: {failure.message}"
        return facts.Setback(task.task_id, Cause(failure.code).reason(words), at)

    def _take_decision(self, decision: Decision, at: float) -> Iterator[Action]:
        """A decision of the last loop counts unless the commit contains it already, or it no longer fits."""
        if decision.version != self.state.version:
            return
        counted = decision.counted if isinstance(decision, Closed) else ()
        yield Admit(at, frozenset(task_id for task_id, _ in counted))
        if reason := replay.why_invalid(decision, self.state):
            self._ignore(at, Cause.INVALID_DECISION.reason(reason))
        elif not replay.has_joined_before(decision, self.state):
            yield decision.model_copy(update={"at": at})

    # --- workers and sites

    def _check_health(self) -> Iterator[Action]:
        """Renew the lease, and look at the heartbeats."""
        context = self.context
        yield from context.liveness.renew(self.state, context.lease)
        heartbeats, started, lost = context.liveness.check_health(self.state)
        yield heartbeats
        if started:
            yield Started(version=self.state.version, task_ids=tuple(task.task_id for task in started))
        for task, cause in lost:
            if is_too_late(self.state, task):
                yield facts.Withdrawn(task.task_id)
            elif task.task_id in self.state.open:
                fault = self.state.signs(task.site).disk_fault
                reason = fault.reason if fault else cause.reason()
                lost_tasks.report_missing(context.runtime, context.run, task, reason)
                yield facts.Setback(task.task_id, reason, self.clock.now())

    def _wake_at(self, now: float) -> float:
        """When the time alone makes something due: the lease, a status, a held answer, or a postponed task."""
        state = self.state
        if state.start:
            return now + RENEW_EVERY_S
        moments = [site_status.next_change_at(state, now), state.held.next_due()]
        moments += [task.asked_at for task in state.unsent() if task.attempt > 1 and task.asked_at > now]
        if not state.rules.is_instant:
            moments.append(now + RENEW_EVERY_S)
        return min(moments)

    def _observe(self, *, is_drained: bool) -> Iterator[Action]:
        """Admit the answers that are due, and find out which of the silent sites still have a worker."""
        now = self.clock.now()
        yield Admit(now)
        yield facts.Listened(now)
        claims = None
        if abs(now - self._polled_at) >= site_status.POLL_S:  # a virtual clock may be set back
            self._polled_at = now
            yield from self._look_at_sites()
            claims = self._claims(now)
        yield facts.Observed(now, claims, is_drained)

    def _look_at_sites(self) -> Iterator[Action]:
        """Find out which sites were removed, whose workers hang, and which cannot write."""
        runtime = self.context.runtime
        removed = runtime.removed_sites()
        if KEY_HOLDER in self.state.rules.limits.parties and runtime.is_key_holder_removed():
            removed |= {KEY_HOLDER}
        if removed != self.state.removed:
            yield facts.Removed(removed)
        if self.state.rules.sites:
            yield facts.Hung(hung_sites(runtime.state, site_status.owing_sites(self.state)))
            faults = disk_faults(runtime.state, filter(None, self.state.sites))
            if faults != site_status.disk_faults(self.state):
                yield facts.DiskFaults(faults)

    def _claims(self, now: float) -> dict[str, float]:
        renewed_at = {}
        for site in site_status.silent_sites(self.state):
            if claim := self.context.runtime.state.owner(claim_name(site)):
                _, left_s = claim
                renewed_at[site] = now if left_s is None else now + left_s - CLAIM_S
        return renewed_at
