"""Epsilon and noise of the Gaussian mechanism with sensitivity 1, from the library dp-accounting.

Releases with the noise multipliers z_i together equal one release with the noise 1 / sqrt(sum of 1 / z_i^2).
"""

from functools import cache, lru_cache
from math import sqrt
from types import ModuleType

NEXT_TO_NONE = 1e-7


@lru_cache(maxsize=1024)
def epsilon(noise_multiplier: float, releases: int, delta: float) -> float:
    """The epsilon of one or more releases of a Gaussian mechanism."""
    return float(_library().get_epsilon_gaussian(noise_multiplier / sqrt(releases), delta))


@cache
def least_noise(budget: float, delta: float) -> float:
    """The noise multiplier with which a single release spends the whole budget."""
    return float(_library().get_sigma_gaussian(budget, delta))


def cost_of(budget: float, delta: float) -> float:
    """The sum of 1 / z^2 that spends this epsilon; 0 if there is next to none."""
    return least_noise(budget, delta) ** -2 if budget > NEXT_TO_NONE else 0.0


def epsilon_of(cost: float, delta: float) -> float:
    """The epsilon of releases with this sum of 1 / z^2."""
    return epsilon(cost**-0.5, 1, delta) if cost > NEXT_TO_NONE**2 else 0.0


def _library() -> ModuleType:
    """It takes a second to import."""
    import dp_accounting  # noqa: PLC0415

    library: ModuleType = dp_accounting
    return library
