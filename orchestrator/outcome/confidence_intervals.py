"""Confidence intervals: of a mean over seeds, of a counted share, and of an AUC."""

from collections.abc import Sequence
from math import sqrt
from statistics import NormalDist, fmean, stdev

from quorate.schemas.from_events.comparison import Estimate
from quorate.schemas.scores import _scored
from quorate.schemas.scores.class_scores import _units

LEVEL = 0.95

EDGE = 1e-9
"""How close to 0 and 1 a bound of an AUC is looked for."""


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


def share_interval(hits: float, images: float, grouped_pairs: float) -> _scored.Estimate | None:
    """Return a share with the interval of `_grouped_wilson`; None without images."""
    if images <= 0:
        return None
    value = min(1.0, max(0.0, hits / images))  # the counts come from workers
    low, high = _grouped_wilson(value, images, grouped_pairs)
    return _scored.Estimate(value=value, low=low, high=high)


def auc_interval(value: float, m: float, n: float, observed: float = 0.0) -> _scored.Estimate:
    """An AUC of m independent images with the class and n without it. observed: its variance, if that is known.

    This is the score interval of Newcombe (Statistics in Medicine 25, 2006), widened if `observed` is larger.
    """
    from scipy.optimize import brentq  # noqa: PLC0415 (slow to import)

    def assumed(area: float) -> float:
        spread = 1 + ((m + n) / 2 - 1) * ((1 - area) / (2 - area) + area / (1 + area))
        return area * (1 - area) * spread / (m * n)

    factor = max(1.0, observed / assumed(value)) if 0 < value < 1 else 1.0

    def excess(area: float) -> float:
        return abs(area - value) - NormalDist().inv_cdf((1 + LEVEL) / 2) * sqrt(factor * assumed(area))

    inside = min(1 - EDGE, max(EDGE, value))
    low, high = (float(brentq(excess, inside, end)) if value != end else end for end in (0.0, 1.0))
    return _scored.Estimate(value=value, low=low, high=high)


def span(score: _scored.Estimate, digits: int = 1) -> str:
    """Return the interval of a score in percent, e.g. `88.0-93.6`."""
    return f"{100 * score.low:.{digits}f}-{100 * score.high:.{digits}f}"


def with_span(score: _scored.Estimate | None, unit: str = "", digits: int = 1) -> str:
    """Return a score in percent with its interval, e.g. `91.2 (88.0-93.6)`; a dash for None."""
    return "–" if score is None else f"{100 * score.value:.1f}{unit} ({span(score, digits)})"
