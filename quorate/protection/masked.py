"""What all protections with masks share (secure aggregation).

An owner rounds its update to integers, and adds a random mask. Only the key holder can open the mask's seed, and it
hands out only the sum of `rounds.floor` or more masks. The coordinator reads sums, and the key holder sees no update.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from quorate.protection import steps
from quorate.protection.base import Protection, Values
from quorate.protection.demands import Account, Obstacles, Phrases, Remark, RoundLimits, RunFacts
from quorate.protection.mechanism import Arrivals, Coordinator, Job, Mechanism
from quorate.schemas.causes import Stop
from quorate.schemas.errors import CodecError, MaskRefused
from quorate.schemas.messages import Description, Rejected, Task
from quorate.schemas.policy import FEWEST_ADAM_STEPS, MASKS_MIN_COUNT
from quorate.schemas.privacy import (
    MASKS_FROM,
    MAX_IN_FLIGHT,
    Enrolment,
    Instructions,
    SealedSeed,
    SecureAggregation,
    Terms,
)
from quorate.schemas.rounds import FLOOR, with_floor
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

    lowest_default_floor = MASKS_FROM

    def defaults(self, method: Method, best: Values) -> Values:
        """It never restarts."""
        return super().defaults(method, best) | {"rounds.restart": False}

    def counts(self, method: Method, asked: int) -> dict[str, int]:
        """The floor cannot change later, so it must also suit a run that gets more sites."""
        asked = min(asked, MAX_IN_FLIGHT)
        counts = super().counts(method, asked)
        if method.takes_stand_ins and not masks_of(self.experiment).running_sum:
            return with_floor(counts, min(asked, FLOOR))
        return counts

    def floor_remarks(self, owners: int) -> Iterator[Remark]:
        """Refuse a sum of two if the run has owners for a larger one."""
        rounds = self.experiment.rounds
        if rounds.floor >= MASKS_FROM:
            return
        exposure = "in a masked sum of two, each owner can work out the other's update"
        if max(owners, rounds.in_flight) >= MASKS_FROM:
            cure = f"let rounds.quorum and in_flight be at least {MASKS_FROM}, or write rounds.floor: 2"
            yield Remark(f"{exposure}; {cure}", is_refusal=True)
        else:
            yield Remark(f"{exposure} (for a new run, add a third owner)")

    def settled_defaults(self, method: Method) -> Values:
        """More epochs, if a running sum could show a site's one or two steps of Adam."""
        epochs = {"method.params.epochs": FEWEST_ADAM_STEPS} if self._shows_few_steps(method.unwrapped) else {}
        return super().settled_defaults(method) | epochs

    def _shows_few_steps(self, method: Method) -> bool:
        """The sites are not known yet, so the smallest possible one counts. Epochs through the tower cost too much."""
        is_weighted = masks_of(self.experiment).running_sum and not method.weights_owners_equally
        is_cheap = method.traits.cached and "epochs" in type(method.params).model_fields
        if not (self.experiment.sites and is_weighted and is_cheap):
            return False
        return 0 < method.adam_steps(self.experiment, MASKS_MIN_COUNT) < FEWEST_ADAM_STEPS

    def staleness_defaults(self, method: Method) -> Values:
        """No update may be late if a sum would forget an owner that it lacks."""
        rounds = self.experiment.rounds
        is_kept = method.traits.incremental or rounds.keep_latest
        return {"rounds.max_staleness": 0} if rounds.refill == "at_close" and not is_kept else {}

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
            sums_anew=not self.experiment.rounds.max_staleness,
            opens_jointly=True,
        )

    def fewest_in_version(self, method: Method) -> int:
        """The key holder unmasks no smaller sum."""
        return self.experiment.rounds.floor

    def members(self, sites: Collection[Description]) -> frozenset[str]:
        """All owners that train, if any site demands the same ones in every sum."""
        if not any(site.same_members for site in sites):
            return frozenset()
        return frozenset(owner for site in sites for owner, split in site.clients.items() if split.weight)

    def keeps_weights(self, method: Method) -> bool:
        """Only a running sum is weighted."""
        return masks_of(self.experiment).running_sum

    def sends_constants_once(self, method: Method) -> bool:
        """Two sums with different owners would show them."""
        return bool(method.traits.has_constants)

    def sent_bytes(self, raw: int, *, is_wide: bool) -> int:
        """Each number becomes an integer, which no codec can pack."""
        return 2 * raw if is_wide else raw

    def fetched_bytes(self, sent: int) -> int:
        """The key holder sends the sum of the masks, which is as large as an update."""
        return sent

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

    @property
    def obstacles(self) -> Obstacles:
        """All that would single an owner out.

        In a running sum, only the changes of the others' shares hide a late one. They are tiny after an early model.
        """
        found = replace(
            super().obstacles,
            restart=Stop.NO_SECOND_SUM.words(),
            early_start="masks would hardly hide the first update of a late owner",
        )
        if masks_of(self.experiment).running_sum:
            return found
        return replace(found, latest_models="masks hide each owner's model")

    @property
    def phrases(self) -> Phrases:
        """They warn of sums that differ in one site, and advise no lower floor."""
        found = super().phrases
        return replace(
            found,
            labels=(f"masks, floor {self.experiment.rounds.floor or 'unknown'}", *found.labels),
            parts=(*found.parts, "masked updates"),
            floor_cure="add a site",
            missed_round="If a site misses a masked sum, its updates can be estimated.",
            late_sites="Comparing the masked sums then exposes {sites}",
        )

    def key_warnings(self) -> Iterator[str]:
        """Of `rounds.restart`."""
        if self.experiment.rounds.restart:
            yield f"rounds.restart has no effect with masks, because {self.obstacles.restart} (leave it out)"

    def conflicts(self, method: Method, selector: Selector) -> Iterator[str]:
        """All that masked integers cannot do, after what any noise rules out."""
        from quorate.protection.conflicts import with_masks  # noqa: PLC0415

        yield from super().conflicts(method, selector)
        yield from with_masks(self.experiment, masks_of(self.experiment), method, selector)

    def account(self, run: RunFacts) -> Account:
        """Explain the word "masked", and say how small a sum could be."""
        floor = self.experiment.rounds.floor
        sums = (
            f"With masks (secure aggregation), the coordinator read sums of {floor} or more owners.",
            "One sum, or a comparison of sums, can single an owner out.",
        )
        meaning = "Masked means encrypted, so that the coordinator can read only a total over several owners."
        return replace(super().account(run), details=(meaning,), sums=sums if floor else ())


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
