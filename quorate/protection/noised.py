"""What all protections with noise share (differential privacy). Owners add all of it, and the coordinator none.

The coordinator gives all noisy sums the same weight. Weights would change how much one owner can move the sum, and the
coordinator could choose them so that a sum shows a single update.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from functools import cached_property
from math import sqrt
from typing import TYPE_CHECKING

from quorate.protection.base import Protection, RoundLimits
from quorate.protection.budget import Budget
from quorate.protection.mechanism import Coordinator, Job, Mechanism
from quorate.schemas.errors import ConfigError, Refused
from quorate.schemas.privacy import Instructions, Privacy

if TYPE_CHECKING:
    from quorate.learning.method import Method
    from quorate.learning.orchestrator_plugins import Selector
    from quorate.schemas.experiment import Experiment


def privacy_of(experiment: Experiment) -> Privacy:
    """Return the key `privacy` of an experiment that has it."""
    assert experiment.privacy is not None
    return experiment.privacy


class Noised(Protection):
    """A protection with noise."""

    @property
    def limits(self) -> RoundLimits:
        """The budget may run out at any version. It covers no choice by scores, and pays for moments only once."""
        return replace(
            super().limits,
            may_end_anywhere=True,
            scores_last_anew=bool(self.experiment.evaluate.noisy_scores),
            counts_owner_once=True,
            needs_all_moments=True,
            ranks_versions=False,
            lends_models=False,
        )

    def fewest_in_version(self, method: Method) -> int:
        """With fewer, the noise would outweigh the updates."""
        return self.experiment.rounds.floor

    @cached_property
    def budget(self) -> Budget:
        """That of the key `privacy`."""
        return Budget.of(privacy_of(self.experiment))

    def conflicts(self, method: Method, selector: Selector) -> Iterator[str]:
        """A budget that allows no update, and all that would let more out than the noise covers."""
        from quorate.protection.conflicts import with_noise  # noqa: PLC0415

        try:
            _ = self.budget
        except ConfigError as error:
            yield str(error)
        yield from with_noise(self.experiment, method, selector)

    def warnings(self, method: Method) -> Iterator[str]:
        """Of a site that might spend its budget alone."""
        if len(self.experiment.sites or ()) > 1 == self.limits.fewest_at_start:
            cure = "to prevent it, set rounds.floor: 2"
            yield f"if the others stay away, one site spends its privacy budget alone ({cure})"


class NoisyUpdates(Mechanism):
    """The halves of a protection with noise. A subclass says what is clipped, and where the noise goes."""

    @cached_property
    def budget(self) -> Budget:
        """The noise of the run, as the coordinator asks for it. An owner takes that of its task."""
        return Budget.of(privacy_of(self.experiment))

    @property
    def sharers(self) -> int:
        """How many owners' parts make the whole noise."""
        return 1

    def deviation(self, multiplier: float) -> float:
        """Return the standard deviation of one owner's part of the noise, for a sensitivity of 1."""
        return multiplier / sqrt(self.sharers)

    def check(self, job: Job) -> None:
        """Refuse a short task, because a repeated question must get the same answer."""
        if job.task.portion:
            raise Refused("a private run keeps whole tasks")

    def instructions(self, at: Coordinator) -> Instructions:
        """The noise, and the clipping norm."""
        return Instructions(clip=self.budget.spec.clip, noise_multiplier=self.budget.noise_multiplier)
