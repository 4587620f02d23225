"""The answers of a model from arrays, and their scores."""

import numpy as np
import torch
from scipy.special import expit

from quorate.use.scoring.scores import Answers, gain
from quorate.workers.scoring import _pairing

DRAWS = 400
"""With a true coverage of 95 %, the share of so many intervals that hold is above 92 % in 99.6 % of all seeds."""


def patients(random, count=40):
    """The patient of each image. Patients have 1 to 19 images."""
    return np.repeat(np.arange(count), random.integers(1, 20, count))


def holds(estimate, truth):
    return estimate.low <= truth <= estimate.high


def answers_of(labels, probabilities, units=None, **more):
    """labels: 1, 0, or -1 if unknown. With thresholds there are several labels."""
    predicted = probabilities == probabilities.max(axis=1, keepdims=True)
    if "thresholds" in more:
        predicted = (probabilities > more["thresholds"]) & (labels >= 0)
    arrays = labels.astype(np.int8), predicted, probabilities, np.arange(len(labels)) if units is None else units
    names = tuple("abcdefghijklmn"[: labels.shape[1]])
    return Answers(names, *map(torch.tensor, arrays), has_several_labels="thresholds" in more, **more)


def ranked(labels, odds, units):
    return answers_of(labels, expit(odds), units, thresholds=(0.5,) * labels.shape[1])


def answered(y, right, units=None):
    """Answers with two classes."""
    return answers_of(np.eye(2)[y.astype(int)], np.eye(2)[(y == right).astype(int)], units)


def share(hits, units):
    return _pairing.share(torch.tensor(hits), torch.tensor(units))


def auc(has, odds, units):
    return ranked(has[:, None], odds[:, None], units).tally.classes[0].auc


def gain_of(right, other, units):
    return gain(answered(right, right, units), answered(right, other, units))
