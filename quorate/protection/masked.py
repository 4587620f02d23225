"""What all protections with masks share (secure aggregation).

An owner rounds its update to integers, and adds a random mask. Only the key holder can open the mask's seed, and it
hands out only the sum of `rounds.floor` or more masks. The coordinator reads sums, and the key holder sees no update.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from quorate.protection import steps
from quorate.protection.base import Protection, RoundLimits
from quorate.protection.mechanism import Arrivals, Coordinator, Job, Mechanism
from quorate.schemas.errors import CodecError, MaskRefused
from quorate.schemas.messages import Rejected, Task
from quorate.schemas.privacy import Enrolment, Instructions, SealedSeed, SecureAggregation, Terms
from quorate.schemas.waiting import KEY_HOLDER

if TYPE_CHECKING:
    import torch

    from quorate.compute.tensors import Tensors
    from quorate.learning.method import Method
    from quorate.learning.orchestrator_plugins import Selector
    from quorate.learning.pipeline import Codec
    from quorate.protection.steps.masked_sum import KeyHolderLink, Sent
    from quorate.protection.steps.masks import Summand
    from quorate.schemas.experiment import Experiment

TOO_LARGE = "the sum is too large"


def invalid_sum(problem: str) -> MaskRefused:
    """Return the error for an unmasked sum that honest owners cannot have made."""
    return MaskRefused(f"{problem}, so one of the masked updates is not valid")


def masks_of(experiment: Experiment) -> SecureAggregation:
    """Return the key `secure_aggregation` of an experiment that has it."""
    assert experiment.secure_aggregation is not None
    return experiment.secure_aggregation


class Masked(Protection):
    """A protection with masks."""

    @property
    def limits(self) -> RoundLimits:
        """It never restarts, because a second sum of the owners' constants would expose the late sites."""
        return replace(
            super().limits,
            may_restart=False,
            parties=frozenset({KEY_HOLDER}),
            counts_owner_once=True,
            keeps_shares=masks_of(self.experiment).running_sum,
            guards_rare_labels=True,
            lends_models=False,
        )

    def fewest_in_version(self, method: Method) -> int:
        """The key holder unmasks no smaller sum."""
        return self.experiment.rounds.floor

    def introduction(self, key_holder: KeyHolderLink) -> Instructions:
        """Name the key holder, so that a site can refuse it before it describes its data."""
        return Instructions(public_key=key_holder.public_key)

    def trial_seeds(self, task: Task, owners: Sequence[str], enrolment: Enrolment | None) -> tuple[SealedSeed, ...]:
        """Seeds that mask nothing. They show whether the key holder knows these owners, before any budget is spent."""
        if task.protection is None:  # it names no key holder
            return ()
        terms = self._trial_terms(task.run)
        seal = steps.masked_sum.sealed
        seeds = {owner: seal(steps.masked_sum.new_seed(), terms, task, owner, enrolment) for owner in owners}
        return tuple(SealedSeed(client=owner, task_id=task.task_id, sealed=seed.hex()) for owner, seed in seeds.items())

    def trial_refusal(self, seeds: tuple[SealedSeed, ...], run: str, key_holder: KeyHolderLink) -> str:
        """Ask the key holder."""
        return key_holder.refusal(self._trial_terms(run), seeds) if seeds else ""

    def _trial_terms(self, run: str) -> Terms:
        return Terms(run=run, threshold=self.experiment.rounds.floor, length=0)

    def conflicts(self, method: Method, selector: Selector) -> Iterator[str]:
        """All that masked integers cannot do, after what any noise rules out."""
        from quorate.protection.conflicts import with_masks  # noqa: PLC0415

        yield from super().conflicts(method, selector)
        yield from with_masks(self.experiment, masks_of(self.experiment), method, selector)


class MaskedSums(Mechanism):
    """The halves of a protection with masks. A subclass says what goes under the mask, and what the sum means."""

    adds_up = True

    def terms(self, run: str, words: int, members: tuple[str, ...]) -> Terms:
        """Return the terms on which the key holder may remove the masks of updates of so many 32-bit words."""
        return Terms(run=run, length=words, threshold=self.experiment.rounds.floor, members=members)

    # --- the owner's half

    def filled(self, job: Job, owner: str, update: Tensors, step_of: Callable[[str], float]) -> Tensors:
        """Return the update with random last bits where it is coarser than the integers, whose sum would show it."""
        update, coarse = steps.last_bits.filled(update, step_of, owner)
        if coarse:
            steps.coarse_plugins.warn(job.task.run, self.experiment, coarse)
        return update

    def mask(self, job: Job, owner: str, integers: Summand, seed: bytes, terms: Terms | None = None) -> Tensors:
        """Return the masked integers and the sealed seed. It overwrites the integers. terms: other than the usual."""
        terms = terms or self.terms(job.task.run, integers.nbytes // 4, job.instructions.members)
        sealed = steps.masked_sum.sealed(seed, terms, job.task, owner, job.site.enrolment if job.site else None)
        return steps.masked_sum.masked(integers, seed, sealed)

    # --- the coordinator's half

    def instructions(self, at: Coordinator) -> Instructions:
        """Add the key holder's key."""
        told = super().instructions(at) or Instructions()
        return told.model_copy(update={"public_key": at.key_holder.public_key, "members": at.members})

    def reader(self, codec: Codec) -> tuple[Codec, torch.dtype]:
        """The integers travel as they are."""
        return steps.masked_sum.MaskedCodec(), steps.masked_sum.DTYPE

    def sent_form(self, at: Coordinator, form: Tensors) -> Tensors:
        """One vector of integers, and the sealed seed."""
        return steps.masked_sum.masked_form(steps.clear_sum.length(super().sent_form(at, form)))

    def rejection(self, at: Coordinator, sent: Sent) -> Rejected | None:
        """Only the key holder can tell anything about a single update: whether its mask can be removed."""
        terms = self.current_terms(at, len(sent[2][steps.masked_sum.MASKED]))
        refusal = at.key_holder.refusal(terms, (steps.masked_sum.sealed_seed(*sent),))
        return Rejected(reason="key holder", detail=refusal) if refusal else None

    def current_terms(self, at: Coordinator, words: int) -> Terms:
        """Return the terms that the updates of the current version must have."""
        return self.terms(at.run, words, at.members)

    def unmasked(self, at: Coordinator, arrivals: Arrivals, max_value: float) -> Tensors:
        """Return the sum of 32-bit updates, whose largest integer stands for `max_value`. Raises MaskRefused."""
        terms = self.current_terms(at, steps.clear_sum.length(arrivals.form))
        return at.key_holder.total(arrivals.updates, terms, arrivals.form, max_value)


class BoundedSums(MaskedSums):
    """Masks updates whose numbers stay within `secure_aggregation.max_value`."""

    @property
    def max_value(self) -> float:
        """The largest absolute value in an update."""
        return masks_of(self.experiment).max_value

    def require_bounded(self, update: Tensors) -> None:
        """Raise CodecError if a number is too large."""
        if not steps.clear_sum.is_within(update, self.max_value):
            hint = "raise secure_aggregation.max_value"
            raise CodecError(f"the update has a value above {self.max_value:g}", hint=hint)

    def integers(self, update: Tensors) -> Summand:
        """Return the update as 32-bit integers."""
        return steps.fixed_point.quantise(steps.clear_sum.as_vector(update), self.max_value)

    def total(self, at: Coordinator, arrivals: Arrivals) -> Tensors:
        """Return the unmasked sum. Raises MaskRefused."""
        total = self.unmasked(at, arrivals, self.max_value)
        if not steps.clear_sum.is_within(total, 1.001 * arrivals.bound * self.max_value):
            raise invalid_sum(TOO_LARGE)
        return total
