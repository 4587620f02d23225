"""The privacy budget: how much noise it takes, and how often a client may take part.

Each counted update of a client is one Gaussian mechanism with sensitivity 1. Nobody controls who arrives in time, so no
amplification by sampling is claimed.
"""

from bisect import bisect_right
from dataclasses import dataclass
from math import ceil, sqrt

from quorate.protection.accounting import cost_of, epsilon, epsilon_of, least_noise
from quorate.schemas.errors import ConfigError
from quorate.schemas.privacy import Guarantee, Privacy, PrivacySpent

MARGIN = 1 + 1e-6
"""A calibrated noise is raised by this factor, so that rounding cannot carry epsilon over the budget."""


@dataclass(frozen=True)
class Budget:
    """The numbers that follow from the key `privacy`. participations: the most that epsilon and the key allow."""

    spec: Privacy
    noise_multiplier: float
    participations: int

    @classmethod
    def of(cls, spec: Privacy) -> "Budget":
        """Raises ConfigError if the budget is too small for a single update."""
        for_one = least_noise(spec.epsilon, spec.delta) * MARGIN
        noise = spec.noise_multiplier or for_one * sqrt(spec.participations)
        counts = range(1, spec.participations + 1)
        allowed = bisect_right(counts, spec.epsilon, key=lambda count: epsilon(noise, count, spec.delta))
        if not allowed:
            raise ConfigError(
                f"with privacy.noise_multiplier {noise:g} a single update costs epsilon "
                f"{epsilon(noise, 1, spec.delta):.3g}, but the budget is {spec.epsilon:g}",
                hint="raise one of them, or leave out noise_multiplier",
            )
        return cls(spec, noise, allowed)

    def spent(self, participations: int, clip: float) -> PrivacySpent:
        """The guarantee while no client has more counted updates than this."""
        return PrivacySpent(
            epsilon=epsilon(self.noise_multiplier, participations, self.spec.delta), budget=self.spec.epsilon,
            delta=self.spec.delta, participations=participations, noise_multiplier=self.noise_multiplier, clip=clip,
            unit=self.spec.unit,
        )  # fmt: skip


def another_run(first: Privacy, second: Privacy | None, spent: PrivacySpent | None = None, *, at_sites: bool) -> str:
    """Say what a second run on the same images costs. spent: by the first one, if that is known."""
    if second is None:
        return "a new run without privacy leaves these images without any guarantee"
    said, before = f"a new run spends epsilon {second.epsilon:g} more", spent.epsilon if spent else first.epsilon
    if first.unit != second.unit:
        return said
    both = epsilon_of(cost_of(before, first.delta) + cost_of(second.epsilon, second.delta), second.delta)
    said += f", and both together cost {ceil(100 * both - 1e-6) / 100:g}"
    if at_sites and first.is_per_unit:
        said += f"; a site without `accounting: exact` charges {first.epsilon + second.epsilon:g}"
    return said


def composed(earlier: Guarantee | None, own: Guarantee | Privacy | PrivacySpent) -> Guarantee | None:
    """Return the guarantee of both together, at the delta of the later one. Gaussian releases compose exactly."""
    if earlier is None or earlier.unit != own.unit:
        return None
    cost = cost_of(earlier.epsilon, earlier.delta) + cost_of(own.epsilon, own.delta)
    return Guarantee(epsilon=epsilon_of(cost, own.delta), delta=own.delta, unit=own.unit)


def group_epsilon(spent: PrivacySpent, norms: float) -> float:
    """Epsilon, rounded up, for a change that moves a sum by several clipping norms, as a site's clients together do."""
    return ceil(100 * epsilon(spent.noise_multiplier / norms, spent.participations, spent.delta)) / 100
