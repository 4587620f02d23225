"""Finds sums of `private_head` that are longer than their own noisy count of units and their noise explain.

No unit adds more than a norm of 1, and each sum comes with a count. So the check reads only numbers that were released,
and suits one owner's update as well as the total of several. It stops a broken site, but not a liar who keeps to it.
"""

from math import hypot, inf, sqrt

from quorate.compute.tensors import Tensors
from quorate.learning.method import NOISE
from quorate.learning.privacy.centring import ONE
from quorate.learning.privacy.private_head import CLASSES, COUNT, COUNT_WEIGHT, GRADIENT, OFFSETS

SIGMAS = 7.0
"""The deviations of the noise that are allowed for. Honest sums then fail less often than once in a billion."""
ROUNDING = 1.001


def excess(sums: Tensors) -> str:
    """Return why no owners can have made these sums, or an empty string. They hold their NOISE, if they have any."""
    noise = float(sums.get(NOISE, 0.0))
    slack = SIGMAS * noise
    lines = [(line, (float(line[-1]) + slack) / ONE) for line in sums[OFFSETS]]
    gradient = sums[GRADIENT], (float(sums[COUNT]) + slack) / COUNT_WEIGHT
    classes = sums[CLASSES], sum(units for _, units in (*lines, gradient))
    limits = [(part, _longest(part.numel(), units, noise)) for part, units in (*lines, classes, gradient)]
    if all(part.double().norm() <= longest for part, longest in limits):
        return ""
    return "the sum is longer than its count and its noise explain"


def _longest(numbers: int, units: float, noise: float) -> float:
    """The noise is almost at a right angle to the exact sum. units: the most that the count allows."""
    if units < 0:
        return -inf
    return hypot(ROUNDING * units + SIGMAS * noise, noise * (sqrt(numbers) + SIGMAS))
