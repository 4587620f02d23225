"""The interval of a mean over seeds, and intervals in the cells of tables."""

from collections.abc import Sequence
from math import sqrt
from statistics import fmean, stdev

from quorate.schemas.from_events.comparison import Estimate
from quorate.schemas.scores import intervals


def mean_interval(values: Sequence[float]) -> Estimate:
    """The mean of at least one value and, from two values on, its 95 % interval.

    mean ± t(n - 1) s / sqrt(n), where s is the standard deviation of the sample and t Student's quantile (Student,
    Biometrika 6, 1908). Valid for independent values from one normal distribution.
    """
    from scipy.special import stdtrit  # noqa: PLC0415 (takes seconds)

    middle, count = fmean(values), len(values)
    if count < 2:
        return Estimate(mean=middle, seeds=count)
    half = float(stdtrit(count - 1, (1 + intervals.LEVEL) / 2)) * stdev(values) / sqrt(count)
    return Estimate(mean=middle, low=middle - half, high=middle + half, seeds=count)


def span(score: intervals.Estimate, digits: int = 1) -> str:
    """Return the interval of a score in percent, e.g. `88.0-93.6`."""
    return f"{100 * score.low:.{digits}f}-{100 * score.high:.{digits}f}"


def with_span(score: intervals.Estimate | None, unit: str = "", digits: int = 1) -> str:
    """Return a score in percent with its interval, e.g. `91.2 (88.0-93.6)`; a dash for None."""
    return "–" if score is None else f"{100 * score.value:.1f}{unit} ({span(score, digits)})"
