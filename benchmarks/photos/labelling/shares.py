"""Turns learning curves into the share of labels that a way of choosing needs beside random choice."""

from dataclasses import dataclass

import numpy as np
from scipy.optimize import isotonic_regression

from benchmarks.photos.baselines import Array

RESAMPLES = 2000


@dataclass(frozen=True)
class Curves:
    """labels: (T,), how many there were. random, chosen: (seeds, T), the accuracies with these."""

    labels: Array
    random: Array
    chosen: Array


def share(labels: Array, random: Array, chosen: Array) -> float:
    """The ratio of the labels with which two curves (T,) first reach the lower of their two ends.

    It is above 1 if choosing is worse. Both curves are first made to rise, by the same least-squares fit.
    """
    rising = [isotonic_regression(curve).x for curve in (random, chosen)]
    target = min(curve[-1] for curve in rising)
    at_random, when_chosen = (_needed(labels, curve, target) for curve in rising)
    return when_chosen / at_random


def mean_share(sets: list[Curves]) -> tuple[float, float, float]:
    """The mean share of some sets, each from its mean curves, and its 95 % interval from resampled seeds."""
    generator = np.random.default_rng(0)

    def of_seeds(curves: Curves, *, is_resampled: bool) -> float:
        count = len(curves.random)
        seeds = generator.integers(count, size=count) if is_resampled else np.arange(count)
        return share(curves.labels, curves.random[seeds].mean(axis=0), curves.chosen[seeds].mean(axis=0))

    found = [np.mean([of_seeds(curves, is_resampled=i > 0) for curves in sets]) for i in range(1 + RESAMPLES)]
    low, high = np.quantile(found[1:], [0.025, 0.975])
    return float(found[0]), float(low), float(high)


def _needed(labels: Array, rising: Array, target: float) -> float:
    """A curve that starts above the target needs all its first labels, which understates its lead."""
    end = int(np.argmax(rising >= target))
    start = max(0, end - 1)
    return float(np.interp(target, rising[start : end + 1], labels[start : end + 1]))
