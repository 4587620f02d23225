"""Lets the coordinator's half of the run's protection admit and open the updates.

The commits say how often each client has taken part, so the spent budget survives a crash.
"""

import json
from collections.abc import Callable, Collection
from contextlib import AbstractContextManager
from dataclasses import replace
from statistics import fmean

import torch

from quorate.compute.tensors import Tensors, size
from quorate.infra.runtime import Runtime
from quorate.learning.method import ONCE, State
from quorate.orchestrator.engine.core.admission import TOO_LATE
from quorate.orchestrator.engine.core.facts import Voided
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.increments import update_form, with_width
from quorate.orchestrator.engine.effects.running_sum import (
    COARSE,
    OLD_UNIT,
    RESTARTED,
    SUM,
    UNIT,
    UNIT_SINCE,
    RunningSum,
)
from quorate.orchestrator.engine.effects.update_checks import admit
from quorate.orchestrator.experiment.straggler_policy import Reason
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import LARGEST, Commits, put_once
from quorate.orchestrator.storage.lease import Lease
from quorate.protection import key_holder_client
from quorate.protection.mechanism import Arrivals, Coordinator
from quorate.protection.steps.masked_sum import KeyHolderLink
from quorate.protection.steps.share import STAMP
from quorate.schemas.base import canonical
from quorate.schemas.errors import AggregationError, MaskRefused, RunFailed
from quorate.schemas.messages import ClientResult, Description, Rejected
from quorate.schemas.privacy import WIDTH, Instructions
from quorate.schemas.run_records import Accepted, OpenTask
from quorate.schemas.waiting import KEY_HOLDER

MAX_SKIPPED = 5
"""So many sums in a row that cannot be unmasked end the run."""


def keeping_lease(lease: Lease) -> AbstractContextManager[None]:
    """In this block, the loop keeps its lease while it waits for an answer of the key holder."""
    return key_holder_client.calls_within(lease.calling)


def require_key_holder(runtime: Runtime, lease: Lease) -> None:
    """Raise KeyHolderUnavailable until it answers, so that no site is asked in vain. A run that ends is let through."""
    if not _must_end(runtime, lease):
        key_holder_client.connect(runtime.key_holder).public_key()


def _must_end(runtime: Runtime, lease: Lease) -> bool:
    return runtime.state.flagged(lease.run, "cancel") or runtime.is_key_holder_removed()


def after_trial(context: Context, description: Description) -> Description | str:
    """Return a site's description without its trial seeds, or why its updates would not count. Raises StoreError."""
    link = KeyHolderLink(context.runtime.key_holder)
    refusal = context.plan.protection.trial_refusal(description.trial_seeds, context.run, link)
    return refusal or description.model_copy(update={"trial_seeds": ()})


class ProtectedRounds:
    """Connects the mechanism and the budget with the state of a run.

    only_replays: a masked run that is cancelled, or has lost its key holder, reads the stream only for its journal.
    sums: it admits and adds the updates. Otherwise they are ordinary ones, which the run's aggregator folds.
    revealed: the clients whom the last merge has found in a sum from before a crash.
    """

    def __init__(self, context: Context) -> None:
        self.context = context
        self.plan = plan = context.plan
        self.lease = lease = context.lease
        self.state = context.state
        self.revealed: Collection[str] = ()
        runtime = context.runtime
        limits = plan.protection.limits
        self.budget = plan.protection.budget
        self.mechanism = plan.mechanism
        self.sums = self.mechanism.adds_up
        self.key_holder = KeyHolderLink(runtime.key_holder)
        self.only_replays = bool(limits.parties) and _must_end(runtime, lease)
        if KEY_HOLDER in limits.parties:
            require_key_holder(runtime, lease)
        self.codec, self.dtype = self.mechanism.reader(plan.codec)
        self.blobs = runtime.blobs
        self.skipped = 0
        self.has_warned_of_rounding = False
        self.running_sum = (
            RunningSum(context, Commits(lease.run, self.blobs).get_model) if limits.keeps_shares else None
        )

    @property
    def _coordinator(self) -> Coordinator:
        unit = self.running_sum.unit if self.running_sum else None
        return Coordinator(self.lease.run, self.context.model, self.key_holder, tuple(sorted(self.plan.members)), unit)

    def require_same_members(self) -> None:
        """Raise RunFailed if the sums need the same members, and no mode sees to that. They would expose an owner."""
        reasons = (mode.demand(self.state).reason for mode in self.state.rules.modes)
        if self.plan.straggler_policy.has_same_members and Reason.JOINT_START not in reasons:
            message = f"{Reason.JOINT_START.value}, but engine/modes/same_members.py is missing"
            raise RunFailed(message, hint="install Quorate again")

    def instructions(self, clients: Collection[str] = ()) -> Instructions | None:
        """What a training task tells these clients now."""
        told = self.mechanism.instructions(self._coordinator)
        if not (told and self.running_sum):
            return told
        in_sum = tuple(client for client in clients if client in self.state.latest)
        return told.model_copy(update={"weight_unit": self.running_sum.unit, "in_sum": in_sum})

    def admit(self, result: ClientResult, task: OpenTask, form: Tensors) -> Tensors | Rejected:
        """What the client has sent, or why it does not count. Raises BlobError, StoreError."""
        if rejected := self._rejection(result, task):
            return rejected
        form = self.mechanism.sent_form(self._coordinator, self._stamped(form))
        sent = admit(result, task, self.lease.run, form=form, blobs=self.blobs, codec=self.codec, dtype=self.dtype)
        if isinstance(sent, Rejected) or self.only_replays:
            return sent
        return self.mechanism.rejection(self._coordinator, (result.client, task.task_id, sent)) or sent

    def _rejection(self, result: ClientResult, task: OpenTask) -> Rejected | None:
        if self.state.version > task.base == self.state.first_version and self.plan.constants_once:
            return TOO_LATE
        if self.running_sum:
            return self.running_sum.rejection(task, result)
        if result.weight != 1:
            return Rejected(reason="weight", detail=f"{result.weight}, but all protected updates weigh 1")
        return None

    def merge(self, counted: list[Accepted], read: Callable[[Accepted], Tensors]) -> State:
        """The next model; the same one, with a warning, if the masks cannot be removed. Raises StoreError."""
        state = self.state
        before = self.context.model
        group = counted[0].group
        form = update_form(self.plan.method, before.tensors[group], is_first=state.is_first_round)
        before = replace(before, server={name: t for name, t in before.server.items() if not name.startswith(SUM)})
        self.key_holder.received = 0
        self.revealed = ()
        try:
            if self.mechanism.opens_once or self._sums_constants:
                self._unmask_once(counted)
            with self.lease.keep_alive(len(counted) * size(self.mechanism.sent_form(self._coordinator, form))):
                step, changed = self._step(counted, read, form)
        except MaskRefused as e:
            self._skip(e.message)
            return before
        self.skipped = 0
        of_method = {name: t for name, t in before.server.items() if name != WIDTH}
        merged = self.plan.method.merge(replace(before, server=of_method), {group: step}, state.spec.server_lr)
        return with_width(self.plan, replace(merged, server=merged.server | changed))

    def unusable_updates(self, at: float) -> Voided | None:
        """After a version, return the updates on their way that no later sum can take."""
        state = self.state
        if state.version == state.first_version + 1 and self.plan.constants_once:
            return Voided(state.roster.sites, TOO_LATE, at)
        if self.running_sum and self.running_sum.unit_since == state.version:
            return Voided(state.roster.sites, OLD_UNIT, at)
        if self.running_sum and not state.latest:
            return Voided(state.commit.table, RESTARTED, at)
        return None

    def _stamped(self, form: Tensors) -> Tensors:
        """The form with the stamp that an update has in a running sum."""
        return form | ({STAMP: torch.zeros(1)} if self.running_sum else {})

    @property
    def _sums_constants(self) -> bool:
        """Whether the sum of the open round holds the owners' constants."""
        has_constants = bool(self.plan.method.traits.once or self.plan.constants_once)
        return self.sums and self.state.is_first_round and has_constants

    def _step(
        self, counted: list[Accepted], read: Callable[[Accepted], Tensors], form: Tensors
    ) -> tuple[Tensors, Tensors]:
        """What the method merges, and the server tensors that change. Raises MaskRefused."""
        updates = ((a.client, a.task_id, read(a)) for a in counted)
        bound = self.running_sum.bound(counted) if self.running_sum else len(counted)
        opened = self.mechanism.open(self._coordinator, Arrivals(updates, len(counted), self._stamped(form), bound))
        if self.running_sum:
            server = self.context.model.server
            mean, kept = self.running_sum.add(opened.step, counted)
            unit = {name: server[name] for name in (UNIT, UNIT_SINCE) if name in server}
            return self._discounted(mean, counted), unit | kept
        return self._discounted(opened.step, counted) if opened.is_mean else opened.step, opened.server

    def _discounted(self, mean: Tensors, counted: list[Accepted]) -> Tensors:
        """Single updates cannot be discounted, so the step gets the mean of their discounts."""
        self._check_rounding(mean, len(counted))
        discount = fmean(self.state.spec.staleness.of(self.state.lag(a)) for a in counted)
        return {name: (discount * t).float() for name, t in mean.items()}

    def _check_rounding(self, mean: Tensors, count: int) -> None:
        """Warn if a step is not much larger than the error of rounding updates to integers.

        Steps shrink as a run converges. So a later step is only checked if a running sum rounds it coarsely.
        """
        state = self.state
        if self.has_warned_of_rounding or self._sums_constants:
            return
        coarseness = self.running_sum.coarseness if self.running_sum else 1.0
        if state.version != state.first_version + self.plan.constants_once and coarseness <= COARSE:
            return
        step = {name: t for name, t in mean.items() if not name.startswith(ONCE)}
        if reason := self.mechanism.rounding_warning(step, count, coarseness):
            self.context.warn(reason)
            self.has_warned_of_rounding = True

    def _unmask_once(self, counted: list[Accepted]) -> None:
        """Record whose updates this version unmasks. Raises MaskRefused if it has unmasked others before.

        That takes a crash and the loss of the stream. The clients of the first sum then pay for it with their budget.
        Without noise, the same clients may send their constants again, because that gives the same sum.
        """
        state = self.state
        members = {a.client: a.update.sha256 if self.budget else "" for a in counted}
        key = keys.sum_members(self.lease.run, state.version + 1)
        put_once(self.blobs, key, canonical(members))
        self.context.garbage.mark([key])
        first: dict[str, str] = json.loads(self.blobs.read(key, limit=LARGEST))
        self.revealed = first.keys() - members.keys()
        if first != members:
            raise MaskRefused("another sum was unmasked for it before a crash")

    def _skip(self, why: str) -> None:
        """Warn of a version without a step. Raises AggregationError if the run cannot go on without it."""
        state = self.state
        self.skipped = self.skipped + 1
        if self.running_sum:
            self.running_sum.give_up()
        if self.plan.method.traits.incremental or self._sums_constants:
            hint = "the method needs this sum, so start a new run; the journal names the owners in it"
            raise AggregationError(f"version {state.version + 1} could not be unmasked: {why}", hint=hint)
        if self.skipped == MAX_SKIPPED:
            hint = "the journal names their owners; leave out a site that is in all of them"
            raise AggregationError(f"{MAX_SKIPPED} sums in a row could not be unmasked: {why}", hint=hint)
        reason = f"version {state.version + 1} keeps the previous model: {why}"
        self.context.warn(reason)

    def facts(self) -> dict[str, object]:
        """For the journal: what the sum of the version just merged holds and took, and the budget spent with it.

        A site that adds its own noise also pays for an update that was not counted, but only once per version.
        """
        traffic: dict[str, object] = {"key_holder_bytes": self.key_holder.received} if self.key_holder.received else {}
        if self.budget is None:
            constants: dict[str, object] = {"constants": True} if self._sums_constants else {}
            return traffic | constants | (self.running_sum.facts if self.running_sum else {})
        most = max(map(self.state.ledger.participations, self.state.roster.sites))
        if self.budget.spec.is_per_unit:
            most = max(most, min(self.state.version + 1, self.budget.participations))
        clip = (self.instructions() or Instructions()).clip
        return traffic | {"privacy": self.budget.spent(most, clip).model_dump()}
