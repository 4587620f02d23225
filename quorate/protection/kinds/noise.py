"""Noise for each patient or image: `privacy` without `secure_aggregation`, as sites at the level `noise` demand.

An update leaves unmasked, but is private by itself. No *unit*, a patient or an image, moves it by more than the
clipping norm, and the owner adds all the noise. It takes one of two routes:

- A method that clips, such as `logistic`, sends its sums with noise, and the weight 1.
- Any other takes noisy steps. It sends the change of its model, and a noisy count of its units as its weight.

Neither has metrics. Only Quorate's own code reads the images on these routes (`learning.privacy.routes`).
A site records each update before it leaves, and repeats it if it is asked the same again.

No exact score leaves a site. With `evaluate.noisy_scores`, noisy counts of its right and wrong answers do, once
(`workers.privacy.noisy_counts`). A site at the level `noise` also keeps its exact numbers of images, and names only the
classes that its file lists. At another level, these numbers and its classes leave as they are.
"""

from __future__ import annotations

from abc import abstractmethod
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from functools import partial
from math import sqrt
from typing import TYPE_CHECKING

from quorate.protection import steps
from quorate.protection.base import RoundLimits
from quorate.protection.mechanism import Answers, Arrivals, Coordinator, Job, Mechanism, Opened, Outgoing, Protected
from quorate.protection.noised import Noised, NoisyUpdates, privacy_of
from quorate.schemas.errors import Refused
from quorate.schemas.messages import Rejected
from quorate.schemas.privacy import LEVELS

if TYPE_CHECKING:
    from quorate.compute.tensors import Tensors
    from quorate.learning.method import Client, Method, Update
    from quorate.learning.orchestrator_plugins import Selector
    from quorate.protection.mechanism import Sent
    from quorate.schemas.experiment import Experiment

FEW_VERSIONS = 10
"""With fewer, the steps of a private head are so long that they may overshoot."""

STEPS_PER_SIGMA = 64
"""How finely a sum over images is rounded for a mask, after it got its noise. The rounding then only adds noise.

Every part is thus the same number of steps, even if the coordinator names different noise to different sites.
"""

HEADROOM = 2**10
"""How many times `max_value` a sum over images may reach: half of what 32 bits hold."""


class PerUnit(Noised):
    """A protection whose noise hides one patient or image."""

    @property
    @abstractmethod
    def routes(self) -> tuple[type[NoisySums], type[NoisySteps]]:
        """The halves for a method that clips, and those for one with noisy steps."""

    def mechanism(self, method: Method) -> Mechanism:
        """That of the method's route. If it has none, `NoisySums` refuses its tasks."""
        from quorate.learning.privacy.routes import takes_noisy_steps  # noqa: PLC0415

        of_sums, of_steps = self.routes
        return (of_steps if takes_noisy_steps(method) else of_sums)(self.experiment, method)

    def conflicts(self, method: Method, selector: Selector) -> Iterator[str]:
        """First of all, an objective or a method that can take neither route."""
        from quorate.protection.conflicts import with_units  # noqa: PLC0415

        yield from with_units(self.experiment, privacy_of(self.experiment), method)
        yield from super().conflicts(method, selector)

    def warnings(self, method: Method) -> Iterator[str]:
        """Of a budget that is spent in vain."""
        yield from super().warnings(method)
        if len(self.experiment.sites or ()) == 1:
            yield "the only site spends its privacy budget on a model of its own images (add a site)"
        if method.traits.trains and 0 < self.experiment.rounds.versions < FEW_VERSIONS:
            yield "so few versions cost the same epsilon, and can spoil the model (leave out rounds.versions)"


class Noise(PerUnit):
    """Each owner adds all the noise, so no update needs another one."""

    @classmethod
    def applies(cls, experiment: Experiment) -> bool:
        """With `privacy` for a patient or an image, and no masks."""
        return bool(experiment.privacy and experiment.privacy.is_per_unit and not experiment.secure_aggregation)

    @property
    def routes(self) -> tuple[type[NoisySums], type[NoisySteps]]:
        """Both send their updates in the clear."""
        return NoisySums, NoisySteps

    @property
    def limits(self) -> RoundLimits:
        """A run may go on with fewer owners than would be worth a budget at its start."""
        rounds = self.experiment.rounds
        half = max(2, (rounds.in_flight + 1) // 2)
        fewest = max(rounds.floor, min(rounds.quorum, half))
        return replace(super().limits, fewest_at_start=fewest, passes_over_slow=True)

    def fewest_in_version(self, method: Method) -> int:
        """A variant of the model may have a single owner."""
        return 0 if method.traits.groups else super().fewest_in_version(method)


class UnitUpdates(NoisyUpdates):
    """What both routes share."""

    def check(self, job: Job) -> None:
        """Refuse several owners at one site, because a patient might be at more than one of them."""
        super().check(job)
        if job.site and len(job.task.clients) > 1:
            raise Refused("with noise a site is one owner")

    def answers(self, job: Job, owner: str) -> Answers | None:
        """Return the site's record of an owner's updates. A simulation has none."""
        return job.site.answers(owner, privacy_of(self.experiment)) if job.site else None


class NoisySteps(UnitUpdates):
    """The noise is in each local step. The coordinator may then treat the updates as ordinary ones."""

    def train(self, job: Job, clients: Sequence[Client]) -> Iterator[Update | Exception]:
        """Train each owner by itself, with the noise of its task."""
        return map(partial(self._update, job), clients)

    def _update(self, job: Job, client: Client) -> Update | Exception:
        admit_draw = job.site.admit_draw if job.site else lambda: None
        try:
            answers = self.answers(job, client.name)
            return steps.noisy_training.noisy_update(self.method, client, job.task, answers, admit_draw)
        except Exception as e:  # the other owners must still be trained
            return e


class NoisySums(UnitUpdates):
    """The method has clipped what each unit adds to its sums, and the noise goes on top."""

    adds_up = True

    def max_value(self, multiplier: float) -> float:
        """Return the scale of a sum with this noise. It only sets the rounding, because a sum has no upper bound."""
        return self.deviation(multiplier) * LEVELS / STEPS_PER_SIGMA

    # --- the owner's half

    def check(self, job: Job) -> None:
        """Refuse a method whose clipping Quorate cannot vouch for, and a transform, which might undo it."""
        from quorate.learning.privacy.routes import clips_each_unit  # noqa: PLC0415

        if self.experiment.transforms or not clips_each_unit(self.method):
            raise Refused("privacy per image or group needs a method that clips each, or takes noisy steps")
        super().check(job)

    def protect(self, job: Job, outgoing: Outgoing) -> Protected:
        """Add the noise. It also fills the last bits; other bits would add to the sensitivity."""
        deviation = self.deviation(job.instructions.noise_multiplier)
        return Protected(self.answer(job, outgoing, partial(steps.clear_sum.noised, deviation=deviation)))

    def answer(self, job: Job, outgoing: Outgoing, noised: Callable[[Tensors], Tensors]) -> Tensors:
        """Return what `noised` makes of the sums, or what it made when the site was asked the same before."""
        steps.clear_sum.require_finite(outgoing.update.tensors)
        make = partial(noised, outgoing.update.tensors)
        answers = self.answers(job, outgoing.owner)
        return answers.once(job.task.question, job.instructions.noise_multiplier, make) if answers else make()

    # --- the coordinator's half

    def rejection(self, at: Coordinator, sent: Sent) -> Rejected | None:
        """A sum that no owner's images and noise explain."""
        problem = self.implausible(at, sent[2], 1)
        return Rejected(reason="implausible", detail=problem) if problem else None

    def open(self, at: Coordinator, arrivals: Arrivals) -> Opened:
        """Add the sums up."""
        return Opened(self.with_deviation(steps.clear_sum.total(arrivals), arrivals.count))

    def with_deviation(self, total: Tensors, count: int) -> Tensors:
        """Return the total of so many updates with the standard deviation of its noise."""
        return steps.clear_sum.with_deviation(total, self.deviation(self.budget.noise_multiplier) * sqrt(count))

    def implausible(self, at: Coordinator, total: Tensors, count: int) -> str:
        """Return why honest owners cannot have made this total of so many updates; empty if they can."""
        if not steps.clear_sum.is_within(total, HEADROOM * self.max_value(self.budget.noise_multiplier)):
            return "the sum is too large"
        return steps.clear_sum.implausible(self.method, self.with_deviation(total, count), at.model)
