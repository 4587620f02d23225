"""95 % intervals that count patients. None shrinks to a point at 100 %, as a bootstrap would.

units: for each image a number that it shares with its group and its copies. Units are independent; images are not.
"""

from math import sqrt
from statistics import NormalDist

import numpy as np
import numpy.typing as npt
import torch
from scipy.optimize import brentq
from scipy.stats import rankdata
from sklearn.metrics import roc_auc_score

from quorate.orchestrator.reports.confidence_intervals import LEVEL, wilson
from quorate.schemas._paired import difference, quantile
from quorate.schemas._scored import Estimate, Gain
from quorate.workers.data.images import Indices
from quorate.workers.execution._pairing import paired

Mask = npt.NDArray[np.bool_]
Numbers = npt.NDArray[np.float64]

Z = quantile(1 - LEVEL, intervals=1)
EDGE = 1e-9
"""How close to 0 and 1 a bound of an AUC is looked for."""


def share_or_none(hits: Mask, units: Indices, weights: Numbers | None = None) -> Estimate | None:
    """As `share`, but None without images."""
    return share(hits, units, weights) if len(hits) else None


def share(hits: Mask, units: Indices, weights: Numbers | None = None) -> Estimate:
    """The share of hits among at least one image, with Wilson's interval.

    The number of trials is Kish's: it assumes that the images of a unit are all hits or all misses. It is lowered
    further if the units differ more than that allows, which weights can cause.
    """
    value = float(np.average(hits, weights=weights))
    parts = np.full(len(hits), 1 / len(hits)) if weights is None else weights / weights.sum()
    trials = 1 / _sum_of_squares(parts, units)
    if 0 < value < 1 and (variance := _sum_of_squares(parts * (hits - value), units)):
        trials = min(trials, value * (1 - value) / variance)
    low, high = wilson(value * trials, trials)
    return Estimate(value=value, low=min(low, value), high=max(high, value))


def auc(has: Mask, probabilities: Numbers, units: Indices) -> Estimate | None:
    """The area under the ROC curve; None unless some images have the class and some do not.

    The interval is the score interval of Newcombe (Statistics in Medicine 25, 2006), with Kish's numbers of images.
    It is widened if the variance of DeLong for clusters (Obuchowski, Biometrics 53, 1997) is larger than it assumes.
    """
    if has.all() or not has.any():
        return None
    value = float(roc_auc_score(has, probabilities))
    m, n = (int(part.sum()) ** 2 / _sum_of_squares(part.astype(float), units) for part in (has, ~has))
    return auc_interval(value, m, n, _sum_of_squares(_influences(has, probabilities, value), units))


def auc_interval(value: float, m: float, n: float, observed: float = 0.0) -> Estimate:
    """An AUC of m independent images with the class and n without it. observed: its variance, if that is known."""

    def assumed(area: float) -> float:
        spread = 1 + ((m + n) / 2 - 1) * ((1 - area) / (2 - area) + area / (1 + area))
        return area * (1 - area) * spread / (m * n)

    factor = max(1.0, observed / assumed(value)) if 0 < value < 1 else 1.0

    def excess(area: float) -> float:
        return abs(area - value) - Z * sqrt(factor * assumed(area))

    inside = min(1 - EDGE, max(EDGE, value))
    low, high = (float(brentq(excess, inside, end)) if value != end else end for end in (0.0, 1.0))
    return Estimate(value=value, low=low, high=high)


def gain(right: Mask, other: Mask, units: Indices) -> Gain:
    """The difference of two accuracies on the same images, by the test that the verdict of a run uses."""
    numbers = torch.from_numpy(np.unique(units, return_inverse=True)[1])
    found = difference([paired(torch.from_numpy(other), torch.from_numpy(right), numbers)], z=1.0)
    value, error = float(right.mean() - other.mean()), found.margin or 1.0
    return Gain(
        accuracy=Estimate(value=value, low=max(-1.0, value - Z * error), high=min(1.0, value + Z * error)),
        p=2 * NormalDist().cdf(-abs(value) / error),
        only_model=int((right & ~other).sum()),
        only_other=int((other & ~right).sum()),
    )


def _sum_of_squares(values: Numbers, units: Indices) -> float:
    """Adds the values within each unit, and then the squares of these sums."""
    return float(np.square(np.bincount(units, values)).sum())


def _influences(has: Mask, probabilities: Numbers, area: float) -> Numbers:
    """How far each image moves the AUC: its share of rightly ordered pairs minus the AUC, over the size of its side."""
    ranks, found = rankdata(probabilities), np.empty(len(has))
    m, n = int(has.sum()), int((~has).sum())
    found[has] = ((ranks[has] - rankdata(probabilities[has])) / n - area) / m
    found[~has] = (1 - (ranks[~has] - rankdata(probabilities[~has])) / m - area) / n
    return found
