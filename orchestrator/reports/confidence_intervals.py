"""Confidence intervals: of a mean over seeds (needs scipy, in the extra `report`), and of a counted share."""

from collections.abc import Sequence
from math import sqrt
from statistics import NormalDist, fmean, stdev

from quorate.schemas.class_scores import _units
from quorate.schemas.comparison import Estimate

LEVEL = 0.95


def mean_interval(values: Sequence[float]) -> Estimate:
    """The mean of at least one value and, from two values on, its 95 % interval.

    mean ± t(n - 1) s / sqrt(n), where s is the standard deviation of the sample and t Student's quantile (Student,
    Biometrika 6, 1908). Valid for independent values from one normal distribution.
    """
    from scipy.special import stdtrit  # noqa: PLC0415 (takes seconds)

    middle, count = fmean(values), len(values)
    if count < 2:
        return Estimate(mean=middle, seeds=count)
    half = float(stdtrit(count - 1, (1 + LEVEL) / 2)) * stdev(values) / sqrt(count)
    return Estimate(mean=middle, low=middle - half, high=middle + half, seeds=count)


def wilson(right: float, of: float, level: float = LEVEL) -> tuple[float, float]:
    """Wilson's score interval of a binomial share as (low, high), 0 to 1; (0, 1) without trials.

    Wilson, Probable Inference, the Law of Succession, and Statistical Inference (1927). With p = right / of and z the
    normal quantile: (p + z^2/2n -+ z sqrt(p (1 - p)/n + z^2/4n^2)) / (1 + z^2/n). It stays within 0 and 1, also if all
    or none are right.
    """
    if not of:
        return 0.0, 1.0
    z, p = NormalDist().inv_cdf((1 + level) / 2), right / of
    middle, half = p + z * z / (2 * of), z * sqrt(p * (1 - p) / of + z * z / (4 * of * of))
    return max(0.0, (middle - half) / (1 + z * z / of)), min(1.0, (middle + half) / (1 + z * z / of))


def _grouped_wilson(share: float, images: float, grouped_pairs: float) -> tuple[float, float]:
    """Wilson's interval for a share of images, of which so many pairs belong to one patient or other group."""
    units = _units(images, grouped_pairs)
    return wilson(round(share * images) / images * units if images else 0.0, units)
