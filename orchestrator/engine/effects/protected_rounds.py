"""Admission and aggregation in a run with differential privacy or secure aggregation.

The commits say how often each client has taken part, so the spent budget survives a crash.
"""

import json
from collections.abc import Callable, Collection, Iterable
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from math import sqrt
from statistics import fmean

import torch

from quorate.compute.tensors import Tensors, norm, size
from quorate.infra.runtime import Runtime
from quorate.learning.method import ONCE, State, with_limits
from quorate.learning.pipeline import Codec
from quorate.learning.privacy import fixed_point
from quorate.learning.privacy.share import STAMP
from quorate.learning.privacy.wide import WideScale
from quorate.orchestrator.engine.core.admission import TOO_LATE
from quorate.orchestrator.engine.core.facts import Voided
from quorate.orchestrator.engine.effects.context import Context
from quorate.orchestrator.engine.effects.increments import needs_64_bits, update_form, with_width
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
from quorate.orchestrator.privacy import key_holder_client
from quorate.orchestrator.privacy.masked_sum import MaskedCodec, Sent
from quorate.orchestrator.privacy.mechanism import Mechanism
from quorate.orchestrator.storage import keys
from quorate.orchestrator.storage.commits import LARGEST, Commits, put_once
from quorate.orchestrator.storage.lease import Lease
from quorate.schemas.base import canonical
from quorate.schemas.errors import AggregationError, MaskRefused, RunFailed
from quorate.schemas.messages import ALL, ClientResult, Rejected
from quorate.schemas.privacy import WIDTH, Protection
from quorate.schemas.run_records import Accepted, OpenTask

MAX_SKIPPED = 5
"""So many sums in a row that cannot be unmasked end the run."""

MAX_ROUNDING = 0.1
"""The rounding error, as a share of the step, above which a run warns."""


def keeping_lease(lease: Lease) -> AbstractContextManager[None]:
    """In this block, the loop keeps its lease while it waits for an answer of the key holder."""
    return key_holder_client.calls_within(lease.calling)


def require_key_holder(runtime: Runtime, lease: Lease) -> None:
    """Raise KeyHolderUnavailable until it answers, so that no site is asked in vain. A run that ends is let through."""
    if not _must_end(runtime, lease):
        key_holder_client.connect(runtime.key_holder).public_key()


def _must_end(runtime: Runtime, lease: Lease) -> bool:
    return runtime.state.flagged(lease.run, "cancel") or runtime.is_key_holder_removed()


def _implausible(context: Context, sums: Tensors) -> str:
    return context.plan.method.implausible(sums, with_limits(context.model, ALL))


class ProtectedRounds:
    """Connects the mechanism and the budget with the state of a run.

    only_replays: a masked run that is cancelled, or has lost its key holder, reads the stream only for its journal.
    sums: it admits and adds the updates. Those of noisy steps are ordinary ones, unless they are masked.
    revealed: the clients whom the last merge has found in a sum from before a crash.
    """

    def __init__(self, context: Context) -> None:
        self.context = context
        self.plan = plan = context.plan
        self.lease = lease = context.lease
        self.state = context.state
        self.revealed: Collection[str] = ()
        runtime = context.runtime
        self.budget = plan.privacy_budget
        masked = plan.experiment.secure_aggregation
        has_own_noise = plan.method.adds_own_noise(plan.experiment)
        self.sums = bool(masked) or not has_own_noise
        self.mechanism = Mechanism(
            plan.sealed_experiment, self.budget, lease.run, runtime.key_holder, has_own_noise=has_own_noise,
            members=plan.members, implausible=partial(_implausible, context),
        )  # fmt: skip
        self.only_replays = bool(masked) and _must_end(runtime, lease)
        if masked:
            require_key_holder(runtime, lease)
        self.codec: Codec = MaskedCodec() if masked else plan.codec
        self.dtype = torch.int32 if masked else torch.float32
        self.blobs = runtime.blobs
        self.skipped = 0
        self.has_warned_of_rounding = False
        self.running_sum: RunningSum | None = None
        if masked and masked.running_sum:
            read_model = Commits(lease.run, self.blobs).get_model
            self.running_sum = RunningSum(context, read_model, masked.max_value / fixed_point.LEVELS)

    def require_same_members(self) -> None:
        """Raise RunFailed if the sums need the same members, and no mode sees to that. They would expose an owner."""
        reasons = (mode.demand(self.state).reason for mode in self.state.rules.modes)
        if self.plan.straggler_policy.has_same_members and Reason.JOINT_START not in reasons:
            message = f"{Reason.JOINT_START.value}, but engine/modes/same_members.py is missing"
            raise RunFailed(message, hint="install Quorate again")

    def protection(self, clients: Collection[str] = ()) -> Protection:
        """What a training task tells these clients now."""
        protection = self.mechanism.protection(self.context.model.server)
        if self.running_sum is None:
            return protection
        in_sum = tuple(client for client in clients if client in self.state.latest)
        return protection.model_copy(update={"weight_unit": self.running_sum.unit, "in_sum": in_sum})

    def admit(self, result: ClientResult, task: OpenTask, form: Tensors) -> Tensors | Rejected:
        """What the client has sent, or why it does not count. Raises BlobError, StoreError."""
        if rejected := self._rejection(result, task):
            return rejected
        client = result.client
        scale = self._wide_scale
        form = self.mechanism.sent_form(self._stamped(form), scale)
        sent = admit(result, task, self.lease.run, form=form, blobs=self.blobs, codec=self.codec, dtype=self.dtype)
        if isinstance(sent, Rejected) or self.only_replays:
            return sent
        return self.mechanism.rejection(client, task.task_id, sent, scale) or sent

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
        self.mechanism.received = 0
        self.revealed = ()
        try:
            if self.mechanism.key_holder and (self.mechanism.client_noise or self._sums_constants):
                self._unmask_once(counted)
            with self.lease.keep_alive(len(counted) * size(form) * (2 if self._wide_scale else 1)):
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
    def _wide_scale(self) -> WideScale | None:
        masks = self.plan.experiment.secure_aggregation
        traits = self.plan.method.traits
        if masks is None or not needs_64_bits(self.plan, self.context.model):
            return None
        unit = self.running_sum.unit if self.running_sum else None
        return WideScale(masks.max_value, traits.incremental, traits.once, unit)

    @property
    def _sums_constants(self) -> bool:
        """Whether the sum of the open round holds the owners' constants."""
        return self.state.is_first_round and bool(self.plan.method.traits.once or self.plan.constants_once)

    def _step(
        self, counted: list[Accepted], read: Callable[[Accepted], Tensors], form: Tensors
    ) -> tuple[Tensors, Tensors]:
        """What the method merges, and the server tensors that change. Raises MaskRefused."""
        updates = ((a.client, a.task_id, read(a)) for a in counted)
        server = self.context.model.server
        if self.mechanism.privacy:
            mean, changed = self.mechanism.step(updates, len(counted), form, server)
            return mean if self.mechanism.is_per_unit else self._discounted(mean, counted), changed
        if self.running_sum:
            mean, kept = self.running_sum.add(self._total(updates, self.running_sum.bound(counted), form), counted)
            unit = {name: server[name] for name in (UNIT, UNIT_SINCE) if name in server}
            return self._discounted(mean, counted), unit | kept
        total = self._total(updates, len(counted), form)
        if self.plan.method.traits.incremental:
            return total, {}
        mean = {name: t / len(counted) for name, t in total.items()}
        if self.budget and (problem := _implausible(self.context, mean)):
            raise MaskRefused(f"{problem}, so one of the masked updates is not valid")
        return self._discounted(mean, counted), {}

    def _total(self, updates: Iterable[Sent], bound: float, form: Tensors) -> Tensors:
        """The unmasked sum, which may be `bound` times an owner's largest value. Raises MaskRefused."""
        if scale := self._wide_scale:
            return self.mechanism.wide_total(updates, scale, bound, self._stamped(form))
        return self.mechanism.total(updates, bound, self._stamped(form))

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
        masks = self.plan.experiment.secure_aggregation
        if masks is None or self.budget or self.has_warned_of_rounding or self._sums_constants:
            return
        coarseness = self.running_sum.coarseness if self.running_sum else 1.0
        if state.version != state.first_version + self.plan.constants_once and coarseness <= COARSE:
            return
        step = {name: t for name, t in mean.items() if not name.startswith(ONCE)}
        unit = coarseness * masks.max_value / fixed_point.LEVELS
        length = sum(t.numel() for t in step.values())
        if unit * sqrt(length / (12 * count)) > MAX_ROUNDING * norm(step):  # a uniform error has variance unit^2 / 12
            reason = (
                f"masked updates are rounded to multiples of {unit:.1g}, which distorts updates as small as these "
                "(lower secure_aggregation.max_value)"
            )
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
        traffic: dict[str, object] = {"key_holder_bytes": self.mechanism.received} if self.mechanism.received else {}
        if self.budget is None:
            constants: dict[str, object] = {"constants": True} if self._sums_constants else {}
            return traffic | constants | (self.running_sum.facts if self.running_sum else {})
        most = max(map(self.state.ledger.participations, self.state.roster.sites))
        if self.budget.spec.is_per_unit:
            most = max(most, min(self.state.version + 1, self.budget.participations))
        return traffic | {"privacy": self.budget.spent(most, self.protection().clip).model_dump()}
