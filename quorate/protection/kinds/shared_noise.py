"""Noise for each patient or image, under masks: `privacy` together with `secure_aggregation`.

An update leaves as masked integers with the weight 1 and no metrics, beside its seed, sealed for the key holder. The
coordinator reads only sums of `rounds.floor` or more updates. What is masked depends on the route (see `noise`):

- A method that clips adds only a part of the noise, so that `rounds.floor` parts make the whole. The guarantee then
  needs a key holder that keeps its secret, and so many owners per sum that keep their noise secret.
- A method with noisy steps has all its noise already, and the masks only come on top.

Scores, numbers of images and classes leave as with `noise`. A site's description also has a sealed trial seed for each
owner, which masks nothing.
"""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from math import sqrt
from typing import TYPE_CHECKING

from quorate.protection import steps
from quorate.protection.kinds.noise import NoisySteps, NoisySums, PerUnit
from quorate.protection.masked import BoundedSums, Masked, MaskedSums, invalid_sum
from quorate.protection.mechanism import Arrivals, Coordinator, Job, Opened, Outgoing, Protected
from quorate.protection.noised import secret_parts
from quorate.schemas.privacy import MASKS_FROM, MAX_IN_FLIGHT, PrivacySpent, Terms
from quorate.schemas.rounds import with_floor

if TYPE_CHECKING:
    from quorate.compute.tensors import Tensors
    from quorate.learning.method import Method
    from quorate.schemas.experiment import Experiment


class SharedNoise(Masked, PerUnit):
    """The owners of a masked sum make its noise together."""

    further_promise = ", and updates are masked"

    @classmethod
    def applies(cls, experiment: Experiment) -> bool:
        """With `privacy` for a patient or an image, and masks."""
        return bool(experiment.privacy and experiment.privacy.is_per_unit and experiment.secure_aggregation)

    @property
    def routes(self) -> tuple[type[NoisySums], type[NoisySteps]]:
        """Both mask their updates."""
        return MaskedNoisySums, MaskedNoisySteps

    def counts(self, method: Method, asked: int) -> dict[str, int]:
        """Parts of the noise must suffice in a sum of `floor`. Sparing a fifth of the owners adds at most 12 %."""
        counts = super().counts(method, asked)
        if self.takes_noisy_steps(method):
            return counts
        return with_floor(counts, counts["in_flight"] - counts["in_flight"] // 5)

    def warnings(self, method: Method) -> Iterator[str]:
        """Also of parts of the noise that are sized for a much smaller sum than the usual one."""
        yield from super().warnings(method)
        rounds = self.experiment.rounds
        owners = len(self.experiment.sites or ()) or rounds.in_flight
        is_needless = rounds.floor < owners - owners // 5 and MASKS_FROM <= owners < MAX_IN_FLIGHT
        if method.traits.clips and is_needless:
            yield (
                f"{owners} owners add {sqrt(owners / rounds.floor):.2g} times the noise that one sum of all needs, "
                f"which costs accuracy (raise rounds.floor and rounds.quorum to {owners})"
            )

    def assumptions(self, spent: PrivacySpent) -> Iterator[str]:
        """Add that the owners must keep their parts of the noise secret."""
        yield from super().assumptions(spent)
        yield from secret_parts(spent, self.experiment.rounds.floor)


class MaskedNoisySums(MaskedSums, NoisySums):
    """Each owner adds its part of the noise to its clipped sums, and masks them."""

    opens_once = True

    @property
    def sharers(self) -> int:
        """The parts in the smallest possible sum make the whole noise."""
        return self.experiment.rounds.floor

    def terms(self, run: str, words: int, members: tuple[str, ...]) -> Terms:
        """Only updates with a part of the noise may fill the sum."""
        return super().terms(run, words, members).model_copy(update={"noised": True})

    def protect(self, job: Job, outgoing: Outgoing) -> Protected:
        """A repeated answer has the same mask, so the key holder lets its noise into one sum only."""
        record = self.answer(job, outgoing, partial(self._record, job.instructions.noise_multiplier))
        integers, seed = steps.masked_sum.from_record(record)
        return Protected(self.mask(job, outgoing.owner, integers, seed))

    def _record(self, multiplier: float, sums: Tensors) -> Tensors:
        vector = steps.clear_sum.noised_vector(steps.clear_sum.as_vector(sums), self.deviation(multiplier))
        return steps.masked_sum.to_record(steps.fixed_point.quantise(vector, self.max_value(multiplier)))

    def open(self, at: Coordinator, arrivals: Arrivals) -> Opened:
        """Unmask the total. Only now can it be checked."""
        total = self.unmasked(at, arrivals, self.max_value(self.budget.noise_multiplier))
        if problem := self.implausible(at, total, arrivals.count):
            raise invalid_sum(problem)
        return Opened(self.with_deviation(total, arrivals.count))


class MaskedNoisySteps(BoundedSums, NoisySteps):
    """Masks an update that is private by itself."""

    def protect(self, job: Job, outgoing: Outgoing) -> Protected:
        """A repeated answer has the same mask, so that the ledger knows it."""
        update = outgoing.update
        assert isinstance(update, steps.noisy_training.NoisyUpdate)
        steps.clear_sum.require_finite(update.tensors)
        self.require_bounded(update.tensors)
        return Protected(self.mask(job, outgoing.owner, self.integers(update.tensors), update.seed))

    def open(self, at: Coordinator, arrivals: Arrivals) -> Opened:
        """Unmask the mean. Only now can it be checked."""
        mean = steps.clear_sum.divided(self.total(at, arrivals), arrivals.count)
        if problem := steps.clear_sum.implausible(self.method, mean, at.model):
            raise invalid_sum(problem)
        return Opened(mean, is_mean=True)
