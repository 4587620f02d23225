"""The seeds of a measurement, and the 95 % interval of a mean over them.

A seed changes the splits, the initial values, the batches and who answers in time. It does not change the pictures or
the backbone, so the intervals say nothing about other pictures.
"""

from math import sqrt
from statistics import mean, stdev

SEEDS = (0, 1, 2, 3, 4)
T = {3: 4.303, 5: 2.776}
"""Student's t, two-sided 95 %, by the number of seeds, which is one more than the degrees of freedom."""


def interval(values: list[float]) -> tuple[float, float]:
    """Mean, and half the width of its 95 % interval over the seeds."""
    return mean(values), T[len(values)] * stdev(values) / sqrt(len(values))
