"""Counts answers and their patients, for the intervals of `schemas.scores.intervals` that runs use too.

units: for each image a number that it shares with its group and its copies. Units are independent; images are not.
"""

from statistics import NormalDist, fmean, harmonic_mean

import numpy as np
import numpy.typing as npt
import torch

from quorate.data.images import Indices
from quorate.data.label_matrix import LabelMatrix
from quorate.schemas.objective import ABSENT, PRESENT, UNKNOWN
from quorate.schemas.scores._paired import Paired, difference
from quorate.schemas.scores._scored import Gain
from quorate.schemas.scores.intervals import Estimate, Z, effective_size, mean_auc_interval, share_of
from quorate.workers.scoring._pairing import paired
from quorate.workers.scoring.ranking import MeanAuc, mean_auc, paired_auc

Mask = npt.NDArray[np.bool_]
Numbers = npt.NDArray[np.float64]


def independent(units: Indices) -> float:
    """How many independent images these are worth."""
    sizes = np.bincount(units)
    return effective_size(len(units), int((sizes * (sizes - 1) // 2).sum()))


def share_or_none(hits: Mask, units: Indices, weights: Numbers | None = None) -> Estimate | None:
    """As `share`, but None without images."""
    return share(hits, units, weights) if len(hits) else None


def share(hits: Mask, units: Indices, weights: Numbers | None = None) -> Estimate:
    """The share of hits among at least one image, with Wilson's interval.

    With weights, the number of trials is lowered further if the units differ more than Kish's number allows.
    """
    value = float(np.average(hits, weights=weights))
    if weights is None:
        return share_of(value, independent(units))
    parts = weights / weights.sum()
    return share_of(value, 1 / _sum_of_squares(parts, units), _sum_of_squares(parts * (hits - value), units))


def auc(y: LabelMatrix, probabilities: Numbers, units: Indices) -> Estimate | None:
    """The area under the ROC curve: the mean over the columns (N, K) that some images have and others lack, if any.

    The interval is the score interval of Newcombe (Statistics in Medicine 25, 2006), with Kish's numbers of images.
    It is widened if the variance of DeLong for clusters (Obuchowski, Biometrics 53, 1997) is larger than it assumes.
    """
    if (found := _mean_auc(y, probabilities, units)) is None:
        return None
    sizes = [(independent(units[own == PRESENT]), independent(units[own == ABSENT])) for own in y[:, _is_ranked(y)].T]
    return mean_auc_interval(min(1.0, round(found.value, 14)), sizes, found.variance)


def average_precision(y: LabelMatrix, probabilities: Numbers, units: Indices) -> Estimate | None:
    """The mean over the same columns as in `auc`.

    The interval is that of a share among the images with the label (Boyd, Eng and Page, ECML 2013), with Kish's number
    of them. It is widened if the influences of the images, summed within each unit, have a larger variance.
    The precision at a hit counts that hit, so with few hits the value is too high. The lower bound allows for that.
    """
    if not len(ranked := np.flatnonzero(_is_ranked(y))):
        return None
    values, unbiased, influences = zip(*(_precision(y[:, k], probabilities[:, k]) for k in ranked), strict=True)
    trials = len(ranked) * harmonic_mean([independent(units[y[:, k] == PRESENT]) for k in ranked])
    variance = _sum_of_squares(np.mean(influences, axis=0), units)
    found, lower = (share_of(fmean(own), trials, variance) for own in (values, unbiased))
    return found.model_copy(update={"low": min(found.low, lower.low)})


def gain(right: Mask, other: Mask, units: Indices) -> Gain:
    """The difference of two accuracies on the same images, by the test that the verdict of a run uses."""
    numbers = torch.from_numpy(np.unique(units, return_inverse=True)[1])
    pair = paired(torch.from_numpy(other), torch.from_numpy(right), numbers)
    accuracy, p = tested(float(right.mean() - other.mean()), pair)
    return Gain(accuracy=accuracy, p=p, only_model=int((right & ~other).sum()), only_other=int((other & ~right).sum()))


def auc_gain(y: LabelMatrix, probabilities: Numbers, other: Numbers, units: Indices) -> tuple[Estimate, float] | None:
    """The difference of two mean AUCs on the same images and labels, and its two-sided p."""
    after, before = (_mean_auc(y, own, units) for own in (probabilities, other))
    return tested(after.value - before.value, paired_auc(before, after)) if before and after else None


def tested(value: float, pair: Paired) -> tuple[Estimate, float]:
    """The difference of two models on the same images with its interval, and its two-sided p."""
    error = difference([pair], z=1.0).margin or 1.0
    estimate = Estimate(value=value, low=max(-1.0, value - Z * error), high=min(1.0, value + Z * error))
    return estimate, 2 * NormalDist().cdf(-abs(value) / error)


def _sum_of_squares(values: Numbers, units: Indices) -> float:
    """Adds the values within each unit, and then the squares of these sums."""
    return float(np.square(np.bincount(units, values)).sum())


def _is_ranked(y: LabelMatrix) -> Mask:
    return np.asarray((y == PRESENT).any(axis=0) & (y == ABSENT).any(axis=0))


def _mean_auc(y: LabelMatrix, probabilities: Numbers, units: Indices) -> MeanAuc | None:
    return mean_auc(torch.tensor(probabilities), torch.tensor(y), torch.tensor(units))


def _precision(y: LabelMatrix, probabilities: Numbers) -> tuple[float, float, Numbers]:
    """One label's average precision, the same if no hit counts itself, and its derivative by each image's weight."""
    known, influences = y != UNKNOWN, np.zeros(len(y))
    has, ranks = y[known] == PRESENT, np.unique(-probabilities[known], return_inverse=True)[1]
    hits, taken = np.bincount(ranks, has), np.bincount(ranks).cumsum()
    precisions = hits.cumsum() / taken
    value = float(np.average(precisions, weights=hits))
    of_others = np.where(taken > 1, (hits.cumsum() - 1) / np.maximum(taken - 1, 1), value)
    # An image also changes the precision of every hit that does not rank above it.
    raised, lowered = (np.cumsum((part * hits / taken)[::-1])[::-1][ranks] for part in (1.0, precisions))
    influences[known] = (has * (precisions[ranks] - value + raised) - lowered) / has.sum()
    return value, float(np.average(of_others, weights=hits)), influences
