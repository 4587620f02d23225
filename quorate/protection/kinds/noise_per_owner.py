"""Noise that hides all training images of an owner together: `privacy.unit: client`, with or without masks.

The method trains as usual. The owner clips its whole update to `privacy.clip`, adds noise, and sends it with the weight
1 and without the method's metrics. With `adaptive_clip`, one more noisy number says whether it had to clip.

- Without masks, each owner adds all the noise, and the coordinator reads each noisy update.
- With masks, each adds a part, so that `rounds.floor` parts make the whole, and the coordinator reads only their sum.
  The guarantee then needs so many owners per sum that keep their noise secret.

The coordinator names the norm and the noise, and counts the participations. A site checks neither, and draws new noise
if it is asked again. Exact numbers of images, classes and scores still leave, and epsilon does not cover them. So sites
at the level `noise` refuse this protection.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from math import ceil, sqrt
from typing import TYPE_CHECKING, ClassVar

from quorate.protection import steps
from quorate.protection.masked import TOO_LARGE, Masked, MaskedSums, invalid_sum
from quorate.protection.mechanism import Arrivals, Coordinator, Job, Opened, Outgoing, Protected
from quorate.protection.noised import Noised, NoisyUpdates, privacy_of, secret_parts
from quorate.schemas.events import StartedEvent
from quorate.schemas.privacy import LEVELS, AdaptiveClip, Instructions, PrivacySpent

if TYPE_CHECKING:
    from quorate.compute.tensors import Tensors
    from quorate.learning.method import Method
    from quorate.protection.demands import Obstacles, RoundLimits
    from quorate.schemas.experiment import Experiment

CLIP = "privacy/clip"
"""The server tensor with the current norm of adaptive clipping."""

LOUD = 0.05
"""Noise per number of a step, in clipping norms. On icons 0.03 beat zero-shot and 0.08 did not (study `private`)."""


class NoisePerOwner(Noised):
    """Each owner adds all the noise to its clipped update."""

    less_noise: ClassVar[str] = "set secure_aggregation: true, and raise rounds.floor"
    whole_promise: ClassVar[str] = "{noise}, but updates are not masked"

    @classmethod
    def applies(cls, experiment: Experiment) -> bool:
        """With `privacy.unit: client`."""
        return bool(experiment.privacy and not experiment.privacy.is_per_unit)

    def mechanism(self, method: Method) -> ClippedUpdates:
        """The same for every method."""
        return ClippedUpdates(self.experiment, method)

    @property
    def limits(self) -> RoundLimits:
        """Each sum is divided by `rounds.quorum`."""
        return replace(super().limits, needs_quorum=True)

    @property
    def obstacles(self) -> Obstacles:
        """Also learning from the validation images."""
        return replace(super().obstacles, all_labels="privacy allows it only per image or group")

    def warnings(self, method: Method) -> Iterator[str]:
        """Also of noise that may outweigh the updates."""
        yield from super().warnings(method)
        multiplier = self.budget.noise_multiplier
        quorum = self.experiment.rounds.quorum
        if multiplier / quorum > LOUD:
            yield (
                f"the noise of this privacy budget needs about {ceil(multiplier / LOUD)} owners per version, but "
                f"rounds.quorum is {quorum}, so the result may be worse than zero-shot (use more owners, a larger "
                "epsilon or fewer participations)"
            )
        sharers = self.mechanism(method).sharers
        if (excess := sqrt(quorum / sharers)) > max(1, LOUD * quorum / multiplier):
            yield (
                f"{quorum} owners add {excess:.2g} times the noise that is needed, because their shares must suffice "
                f"in a sum of {sharers}, so the result may be worse than zero-shot ({self.less_noise})"
            )

    def promise(self, started: StartedEvent, *, with_budget: bool = True) -> str:
        """Say what the noise covers, and whether the updates are masked."""
        budget = self.budget_in_brackets if with_budget else ""
        noise = f"the model is private{budget}"
        if self.experiment.start_from:
            noise = f"the noise{budget} covers this run and not the earlier model of start_from"
        return self.whole_promise.format(noise=noise)

    def covered(self, spent: PrivacySpent) -> str:
        """Name the whole owner."""
        return "all training images of each owner"


class MaskedNoisePerOwner(Masked, NoisePerOwner):
    """The owners of a masked sum make its noise together."""

    less_noise = "raise rounds.floor"
    whole_promise = "updates are masked, and {noise}"

    @classmethod
    def applies(cls, experiment: Experiment) -> bool:
        """With masks too."""
        return NoisePerOwner.applies(experiment) and bool(experiment.secure_aggregation)

    def mechanism(self, method: Method) -> ClippedUpdates:
        """The same for every method."""
        return MaskedClippedUpdates(self.experiment, method)

    def assumptions(self, spent: PrivacySpent) -> Iterator[str]:
        """The owners must keep their parts of the noise secret."""
        return secret_parts(spent, self.experiment.rounds.floor)


class ClippedUpdates(NoisyUpdates):
    """An update travels in units of the clipping norm, so that it has a norm of at most 1 before its noise."""

    adds_up = True

    @property
    def adaptive(self) -> AdaptiveClip | None:
        """How the clipping norm changes."""
        return privacy_of(self.experiment).adaptive_clip

    # --- the owner's half

    def protect(self, job: Job, outgoing: Outgoing) -> Protected:
        """Clip the update, and add the noise."""
        told = job.instructions
        steps.clear_sum.require_finite(outgoing.update.tensors)
        clipped = steps.clipping.to_contribution(outgoing.update.tensors, told.clip, self.adaptive)
        return Protected(steps.clear_sum.noised(clipped, self.deviation(told.noise_multiplier)))

    # --- the coordinator's half

    def instructions(self, at: Coordinator) -> Instructions:
        """With the current clipping norm."""
        return super().instructions(at).model_copy(update={"clip": self._clip(at)})

    def _clip(self, at: Coordinator) -> float:
        return float(at.model.server.get(CLIP, self.budget.spec.clip))

    def sent_form(self, at: Coordinator, form: Tensors) -> Tensors:
        """With adaptive clipping, an update has one more number."""
        return steps.clipping.contribution_form(form, self.adaptive)

    def open(self, at: Coordinator, arrivals: Arrivals) -> Opened:
        """Divide the sum by `rounds.quorum`, however many updates there are, and let the clipping norm follow."""
        form = steps.clipping.contribution_form(arrivals.form, self.adaptive)
        total = self.total(at, replace(arrivals, form=form))
        clip = self._clip(at)
        mean = steps.clear_sum.divided(total, self.experiment.rounds.quorum)
        changed = {CLIP: steps.clipping.next_clip(total, arrivals.count, clip, self.adaptive)} if self.adaptive else {}
        return Opened(steps.clipping.to_update(mean, clip, self.adaptive), is_mean=True, server=changed)

    def total(self, at: Coordinator, arrivals: Arrivals) -> Tensors:
        """Return the sum of the updates, each clipped to what its noise explains."""
        largest = self.largest_norm(arrivals.form, 1)
        clipped = (steps.clipping.clipped(tensors, largest) for *_, tensors in arrivals.updates)
        return steps.clear_sum.added(clipped, arrivals.form)

    def largest_norm(self, form: Tensors, count: int) -> float:
        """Return that of a sum of so many honest updates. Their noise exceeds it with a probability below 1e-21."""
        deviation = self.deviation(self.budget.noise_multiplier)
        return count + deviation * sqrt(count) * (sqrt(steps.clear_sum.length(form)) + 10)


class MaskedClippedUpdates(MaskedSums, ClippedUpdates):
    """Each owner adds its part of the noise, and masks the result."""

    opens_once = True

    @property
    def sharers(self) -> int:
        """The parts in the smallest possible sum make the whole noise."""
        return self.experiment.rounds.floor

    def max_value(self, multiplier: float) -> float:
        """Return the largest absolute value under a mask."""
        return 1 + steps.clear_sum.largest_noise(self.deviation(multiplier))

    def step(self, told: Instructions) -> float:
        """Return what the masked integer 1 stands for in an update, before it is clipped."""
        return self.max_value(told.noise_multiplier) / LEVELS * told.clip

    def protect(self, job: Job, outgoing: Outgoing) -> Protected:
        """Fill the last bits, clip, round towards 0 so that the norm cannot grow, add the noise, and mask."""
        told = job.instructions
        largest = self.max_value(told.noise_multiplier)
        steps.clear_sum.require_finite(outgoing.update.tensors)
        update = self.filled(job, outgoing.owner, outgoing.update.tensors, lambda _: self.step(told))
        clipped = steps.clear_sum.as_vector(steps.clipping.to_contribution(update, told.clip, self.adaptive))
        rounded = steps.fixed_point.truncate(clipped, largest)
        noised = steps.clear_sum.noised_vector(rounded, self.deviation(told.noise_multiplier))
        integers = steps.fixed_point.quantise(noised, largest)
        return Protected(self.mask(job, outgoing.owner, integers, steps.masked_sum.new_seed()))

    def total(self, at: Coordinator, arrivals: Arrivals) -> Tensors:
        """Unmask the sum. Raises MaskRefused if its noise does not explain its length."""
        total = self.unmasked(at, arrivals, self.max_value(self.budget.noise_multiplier))
        if steps.clear_sum.size(total) > self.largest_norm(arrivals.form, arrivals.count):
            raise invalid_sum(TOO_LARGE)
        return total
