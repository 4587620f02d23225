"""The 95 % intervals of shares and AUCs, for runs, sites and `evaluate`. They count a patient or another group once.

They need only counts, so they are the same whether the images are here or at sites. None shrinks to a point at 100 %,
as a bootstrap would. They are conservative if a patient's images vary much, and not corrected for many comparisons.
"""

from collections.abc import Callable
from math import sqrt
from statistics import NormalDist

from quorate.schemas.base import Frozen

LEVEL = 0.95
Z = NormalDist().inv_cdf((1 + LEVEL) / 2)


class Estimate(Frozen):
    """A score with its 95 % interval, which counts the images of a patient or another group as one."""

    value: float
    low: float
    high: float


def effective_size(images: float, grouped_pairs: float) -> float:
    """Return how many independent images these are worth, if those of a group are all right or all wrong (Kish).

    With groups of equal size it is their number.
    """
    return max(min(1.0, images), images / (1 + 2 * max(0.0, grouped_pairs) / images)) if images > 0 else 0.0


def wilson(right: float, of: float, level: float = LEVEL) -> tuple[float, float]:
    """Return Wilson's score interval of a binomial share as (low, high), 0 to 1; (0, 1) without trials.

    Wilson, Probable Inference, the Law of Succession, and Statistical Inference (1927). With p = right / of and z the
    normal quantile: (p + z^2/2n -+ z sqrt(p (1 - p)/n + z^2/4n^2)) / (1 + z^2/n). It stays within 0 and 1, also if all
    or none are right.
    """
    if not of:
        return 0.0, 1.0
    z = NormalDist().inv_cdf((1 + level) / 2)
    p = right / of
    middle = p + z * z / (2 * of)
    half = z * sqrt(p * (1 - p) / of + z * z / (4 * of * of))
    return max(0.0, (middle - half) / (1 + z * z / of)), min(1.0, (middle + half) / (1 + z * z / of))


def share_of(value: float, units: float, variance: float = 0.0) -> Estimate:
    """Return a share of so many independent images, with Wilson's interval. A larger known variance widens it."""
    if 0 < value < 1 and variance:
        units = min(units, value * (1 - value) / variance)
    low, high = wilson(value * units, units)
    return Estimate(value=value, low=min(low, value), high=max(high, value))


def share_interval(hits: float, images: float, grouped_pairs: float) -> Estimate | None:
    """Return the share of hits among images, of which so many pairs belong to one group; None without images."""
    if images <= 0:
        return None
    value = min(1.0, max(0.0, hits / images))  # the counts come from workers
    return share_of(value, effective_size(images, grouped_pairs))


def auc_interval(value: float, m: float, n: float, observed: float = 0.0) -> Estimate:
    """Return an AUC of m independent images with the class and n without it. observed: its variance, if that is known.

    This is the score interval of Newcombe (Statistics in Medicine 25, 2006), widened if `observed` is larger.
    """

    def assumed(area: float) -> float:
        spread = 1 + ((m + n) / 2 - 1) * ((1 - area) / (2 - area) + area / (1 + area))
        return area * (1 - area) * spread / (m * n)

    factor = max(1.0, observed / assumed(value)) if 0 < value < 1 else 1.0

    def fits(area: float) -> bool:
        return abs(area - value) <= Z * sqrt(factor * assumed(area))

    return Estimate(value=value, low=_last(fits, value, 0.0), high=_last(fits, value, 1.0))


def _last(fits: Callable[[float], bool], inside: float, outside: float) -> float:
    """Return where the values that fit end, by bisection. Status pages cannot wait for scipy to load."""
    for _ in range(50):
        middle = (inside + outside) / 2
        if fits(middle):
            inside = middle
        else:
            outside = middle
    return inside
