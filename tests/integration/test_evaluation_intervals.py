"""The intervals of `quorate evaluate` hold in simulations with patients."""

from statistics import NormalDist

import numpy as np
import pytest

from quorate.use.scoring.scores import gain, scores
from tests.support.answers import DRAWS, answered, auc, holds, patients, ranked


def test_the_interval_of_a_balanced_accuracy_holds_with_a_rare_and_weak_class():
    random, is_rare = np.random.default_rng(0), np.arange(400) < 20
    recall = np.where(is_rare, 0.6, 0.98)
    found = [answered(is_rare, random.random(400) < recall).tally.balanced_accuracy for _ in range(DRAWS)]
    assert np.mean([holds(estimate, 0.79) for estimate in found]) > 0.92


@pytest.mark.parametrize(("distance", "are_mixed"), [(1.0, False), (3.0, False), (1.5, True)])
def test_the_interval_of_an_auc_holds(distance, are_mixed):
    """are_mixed: a patient has images of both classes, and all of them are easy or hard together."""
    random, held, widths = np.random.default_rng(0), 0, []
    for _ in range(DRAWS):
        units = patients(random)
        has = random.random(len(units)) < 0.5 if are_mixed else units < 12
        noise = 0.9**0.5 * random.normal(size=40)[units] + 0.1**0.5 * random.normal(size=len(units))
        found = auc(has, np.where(has, distance + noise, -noise), units)
        held += holds(found, NormalDist().cdf(distance / 2**0.5))
        widths.append(found.high - found.low)
    assert held / DRAWS > 0.92 and np.mean(widths) < 0.4


def test_the_interval_of_an_auc_holds_if_half_of_the_cases_are_invisible():
    random, has, held = np.random.default_rng(0), np.arange(600) < 60, 0
    for _ in range(DRAWS):
        odds = random.normal(size=600) + 10 * (has & (random.random(600) < 0.5))
        held += holds(auc(has, odds, np.arange(600)), 0.75)
    assert held / DRAWS > 0.92


@pytest.mark.parametrize("are_mixed", [False, True])
def test_the_intervals_of_a_class_hold_with_patients(are_mixed):
    """A patient's images are all right or all wrong. are_mixed: they are of both classes."""
    random, held, widths = np.random.default_rng(0), np.zeros(3), []
    for _ in range(DRAWS):
        units = patients(random, 100)
        has = random.random(len(units)) < 0.3 if are_mixed else (random.random(100) < 0.3)[units]
        found = scores(answered(has, (random.random(100) < 0.8)[units], units))
        own = found.classes[1]
        held += [holds(own.specificity, 0.8), holds(own.precision, 0.24 / 0.38), holds(found.balanced_accuracy, 0.8)]
        widths.append(own.precision.high - own.precision.low)
    assert (held > 0.92 * DRAWS).all() and np.mean(widths) < 0.4


def findings(random, units):
    """Six labels that go together, a quarter of them unknown, and the scores of two models. Patients differ most."""

    def noise():
        of_patients = random.normal(size=(units.max() + 1, 6)) + random.normal(size=(units.max() + 1, 1))
        return (of_patients[units] + 0.5 * random.normal(size=(len(units), 6))) / 1.5

    y, shared = noise() > np.linspace(0.5, 1.3, 6), noise()
    first, other = 1.2 * y + shared, 0.9 * y + 0.8 * shared + 0.6 * noise()
    return np.where(random.random(y.shape) < 0.25, -1, y).astype(np.int8), first, other


def test_the_intervals_of_the_mean_auc_of_its_gain_and_of_the_map_hold_with_patients():
    def estimates(y, first, other, units):
        model = ranked(y, first, units)
        found, better = scores(model), gain(model, ranked(y, other, units))
        return found.mean_auc, better.mean_auc, found.average_precision, found.classes[0].average_precision

    random, everybody = np.random.default_rng(0), np.arange(200_000)
    true = [e.value for e in estimates(*findings(random, everybody), everybody)]

    def coverage(draws, counted):
        drawn = (patients(random, 100) for _ in range(draws))
        return np.mean(
            [list(map(holds, estimates(*findings(random, own), counted(own)), true, strict=True)) for own in drawn],
            axis=0,
        )

    assert (coverage(DRAWS, lambda units: units) > 0.92).all()
    assert (coverage(DRAWS // 8, lambda units: np.arange(len(units))) < 0.8).all()


def test_the_interval_of_the_map_holds_for_rare_labels_whose_value_is_too_high():
    random, units, found = np.random.default_rng(0), np.arange(200), []
    for _ in range(DRAWS):
        y = random.random((200, 14)) < 0.05
        found.append(scores(ranked(y, random.random(y.shape), units)).average_precision)  # by chance it is 0.05
    assert np.mean([e.value for e in found]) > 0.07 and np.mean([e.low <= 0.05 <= e.high for e in found]) > 0.92
