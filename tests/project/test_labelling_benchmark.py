"""The arithmetic of the benchmark that compares chosen labels with random ones."""

import numpy as np

from benchmarks.photos.labelling.shares import share

LABELS = np.array([10, 20, 40, 80])
SLOW, FAST = np.array([0.5, 0.6, 0.7, 0.8]), np.array([0.6, 0.7, 0.8, 0.9])


def test_a_loss_shows_as_clearly_as_a_gain():
    assert (share(LABELS, SLOW, FAST), share(LABELS, SLOW, SLOW), share(LABELS, FAST, SLOW)) == (0.5, 1, 2)


def test_one_lucky_point_does_not_count_as_reaching_the_goal():
    assert share(LABELS, SLOW, np.array([0.5, 0.85, 0.55, 0.8])) == 1
