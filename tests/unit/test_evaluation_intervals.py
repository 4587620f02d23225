"""The intervals of `quorate evaluate` hold in simulations with patients, and its scores are scikit-learn's."""

from statistics import NormalDist

import numpy as np
import pytest
from scipy.stats import binomtest
from sklearn import metrics

from quorate.orchestrator.use.scoring import intervals
from quorate.orchestrator.use.scoring.scores import Answers, calibration, confusion, mistakes, scores

DRAWS = 400
"""With a true coverage of 95 %, the share of so many intervals that hold is above 92 % in 99.6 % of all seeds."""


def patients(random, count=40):
    """The patient of each image. Patients have 1 to 19 images."""
    return np.repeat(np.arange(count), random.integers(1, 20, count))


def holds(estimate, truth):
    return estimate.low <= truth <= estimate.high


def test_without_groups_a_share_has_wilsons_interval():
    found = intervals.share(np.arange(50) < 41, np.arange(50))
    assert (found.low, found.high) == pytest.approx(binomtest(41, 50).proportion_ci(method="wilson"))


def test_more_images_of_the_same_patients_do_not_narrow_an_interval_even_at_100_percent():
    has, score = np.arange(10) < 5, -np.arange(10.0)
    many = np.repeat(np.arange(10), 30)
    share, auc = intervals.share(np.ones(300, bool), many), intervals.auc(has[many], score[many], many)
    assert (share.value, share.low) == pytest.approx((1, 10 / (10 + 1.959964**2)))
    assert auc.value == 1 and auc.low == pytest.approx(intervals.auc(has, score, np.arange(10)).low) and auc.low < 0.8


@pytest.mark.parametrize("accuracy", [0.6, 0.9, 0.99])
def test_the_interval_of_an_accuracy_holds_where_one_that_counts_images_fails(accuracy):
    random, held, by_images = np.random.default_rng(0), 0, 0
    for _ in range(DRAWS):
        units = patients(random)
        right = random.random(len(units)) < random.beta(accuracy / 9, (1 - accuracy) / 9, 40)[units]
        held += holds(intervals.share(right, units), accuracy)
        by_images += holds(intervals.share(right, np.arange(len(units))), accuracy)
    assert held / DRAWS > 0.92 and by_images / DRAWS < 0.6


def test_the_interval_of_a_balanced_accuracy_holds_with_a_rare_and_weak_class():
    random, is_rare = np.random.default_rng(0), np.arange(400) < 20
    weights, recall = np.where(is_rare, 1 / 20, 1 / 380), np.where(is_rare, 0.6, 0.98)
    found = [intervals.share(random.random(400) < recall, np.arange(400), weights) for _ in range(DRAWS)]
    assert np.mean([holds(estimate, 0.79) for estimate in found]) > 0.92


@pytest.mark.slow
@pytest.mark.parametrize(("distance", "are_mixed"), [(1.0, False), (3.0, False), (1.5, True)])
@pytest.mark.sample(1)
def test_the_interval_of_an_auc_holds(distance, are_mixed):
    """are_mixed: a patient has images of both classes, and all of them are easy or hard together."""
    random, held, widths = np.random.default_rng(0), 0, []
    for _ in range(DRAWS):
        units = patients(random)
        has = random.random(len(units)) < 0.5 if are_mixed else units < 12
        noise = 0.9**0.5 * random.normal(size=40)[units] + 0.1**0.5 * random.normal(size=len(units))
        found = intervals.auc(has, np.where(has, distance + noise, -noise), units)
        held += holds(found, NormalDist().cdf(distance / 2**0.5))
        widths.append(found.high - found.low)
    assert held / DRAWS > 0.92 and np.mean(widths) < 0.4


def test_equal_models_rarely_differ_and_a_better_one_is_found():
    random, alarms, found = np.random.default_rng(0), 0, 0
    for _ in range(DRAWS):
        units = patients(random, 60)
        one, equal, worse = ((random.random(60) < accuracy)[units] for accuracy in (0.85, 0.85, 0.45))
        alarms += intervals.gain(one, equal, units).p < 0.05
        gain = intervals.gain(one, worse, units)
        found += gain.p < 0.05
        assert (gain.p < 0.05) == (not holds(gain.accuracy, 0))
    assert alarms / DRAWS < 0.07 and found / DRAWS > 0.9


def test_the_test_of_two_models_is_mcnemars_with_two_more_differences():
    right, other = np.arange(100) < 80, (np.arange(100) >= 15) & (np.arange(100) < 84)
    gain = intervals.gain(right, other, np.arange(100))
    assert (gain.only_model, gain.only_other, gain.accuracy.value) == (15, 4, pytest.approx(0.11))
    assert gain.p == pytest.approx(2 * NormalDist().cdf(-11 / 21**0.5))


def answers_of(truth, probabilities, **more):
    predicted = probabilities == probabilities.max(axis=1, keepdims=True)
    if more.get("has_several_labels"):
        predicted = probabilities > 0.5
    return Answers(tuple("abcd"[: truth.shape[1]]), truth, predicted, probabilities, np.arange(len(truth)), **more)


def values(found, name):
    return [getattr(c, name).value for c in found.classes]


def test_scores_with_one_label_are_scikit_learns():
    random = np.random.default_rng(0)
    y = random.choice(4, 300, p=[0.6, 0.2, 0.15, 0.05])
    p = np.exp(random.normal(size=(300, 4)) + 1.5 * np.eye(4)[y])
    p /= p.sum(axis=1, keepdims=True)
    answers, taken = answers_of(np.eye(4, dtype=bool)[y], p), p.argmax(axis=1)
    found, matrix = scores(answers), metrics.confusion_matrix(y, taken)
    assert found.accuracy.value == pytest.approx(metrics.accuracy_score(y, taken))
    assert found.balanced_accuracy.value == pytest.approx(metrics.balanced_accuracy_score(y, taken))
    assert found.auc.value == pytest.approx(metrics.roc_auc_score(y, p, multi_class="ovr"))
    assert values(found, "sensitivity") == pytest.approx(metrics.recall_score(y, taken, average=None))
    assert values(found, "precision") == pytest.approx(metrics.precision_score(y, taken, average=None))
    assert values(found, "specificity") == pytest.approx([metrics.recall_score(y != c, taken != c) for c in range(4)])
    assert confusion(answers) == tuple((t, c, matrix[t, c]) for t in range(4) for c in range(4) if matrix[t, c])


def test_scores_with_several_labels_are_scikit_learns():
    random = np.random.default_rng(0)
    y = random.random((300, 3)) < [0.5, 0.2, 0.1]
    p = 1 / (1 + np.exp(random.normal(size=y.shape) - 2 * y + 1))
    found = scores(answers_of(y, p, has_several_labels=True))
    assert found.accuracy.value == pytest.approx(metrics.accuracy_score(y, p > 0.5))
    assert found.balanced_accuracy.value == pytest.approx(metrics.recall_score(y, p > 0.5, average="macro"))
    assert values(found, "auc") == pytest.approx(metrics.roc_auc_score(y, p, average=None))
    assert values(found, "sensitivity") == pytest.approx(metrics.recall_score(y, p > 0.5, average=None))
    assert values(found, "specificity") == pytest.approx(metrics.recall_score(~y, p <= 0.5, average=None))


def test_calibration_flags_and_mistakes_of_five_answers():
    first = np.array([0.95, 0.91, 0.93, 0.65, 0.61])  # of the class a, which the images 0, 1 and 3 have
    truth = np.eye(2, dtype=bool)[[0, 0, 1, 0, 1]]
    flags = {"unsure": first < 0.9, "unfamiliar": first < 0.62}
    answers = answers_of(truth, np.stack([first, 1 - first], axis=1), **flags)
    found, doubt = calibration(answers), scores(answers).flags
    assert [(b.answers, b.right.value) for b in found.bins] == [(2, 0.5), (3, pytest.approx(2 / 3))]
    assert (found.gap, found.error) == pytest.approx((0.81 - 0.6, (2 * 0.13 + 3 * (0.93 - 2 / 3)) / 5))
    shares = doubt.unfamiliar, doubt.answered, doubt.error_when_answered
    assert [share.value for share in shares] == pytest.approx([1 / 5, 3 / 5, 1 / 3])
    assert [(m.image, m.labels, m.predicted) for m in mistakes(answers, "vwxyz")] == [(i, ("b",), ("a",)) for i in "xz"]
    assert scores(answers_of(truth, answers.probabilities)).flags.answered is None
