"""The scores of `quorate evaluate` are scikit-learn's, and its intervals count patients."""

from statistics import NormalDist

import numpy as np
import pytest
import torch
from scipy.stats import binomtest
from sklearn import metrics

from quorate.use.scoring.scores import _influences, calibration, gain, mistakes, scores
from tests.support.answers import DRAWS, answers_of, auc, gain_of, holds, patients, share


def test_without_groups_a_share_has_wilsons_interval():
    found = share(np.arange(50) < 41, np.arange(50))
    assert (found.low, found.high) == pytest.approx(binomtest(41, 50).proportion_ci(method="wilson"))


def test_more_images_of_the_same_patients_do_not_narrow_an_interval_even_at_100_percent():
    has, score = np.arange(10) < 5, -np.arange(10.0)
    many = np.repeat(np.arange(10), 30)
    right, found = share(np.ones(300, bool), many), auc(has[many], score[many], many)
    assert (right.value, right.low) == pytest.approx((1, 10 / (10 + 1.959964**2)))
    assert found.value == 1 and found.low == pytest.approx(auc(has, score, np.arange(10)).low) and found.low < 0.8


@pytest.mark.parametrize("accuracy", [0.6, 0.9, 0.99])
def test_the_interval_of_an_accuracy_holds_where_one_that_counts_images_fails(accuracy):
    random, held, by_images = np.random.default_rng(0), 0, 0
    for _ in range(DRAWS):
        units = patients(random)
        right = random.random(len(units)) < random.beta(accuracy / 9, (1 - accuracy) / 9, 40)[units]
        held += holds(share(right, units), accuracy)
        by_images += holds(share(right, np.arange(len(units))), accuracy)
    assert held / DRAWS > 0.92 and by_images / DRAWS < 0.6


def test_equal_models_rarely_differ_and_a_better_one_is_found():
    random, alarms, found = np.random.default_rng(0), 0, 0
    for _ in range(DRAWS):
        units = patients(random, 60)
        one, equal, worse = ((random.random(60) < accuracy)[units] for accuracy in (0.85, 0.85, 0.45))
        alarms += gain_of(one, equal, units).p < 0.05
        better = gain_of(one, worse, units)
        found += better.p < 0.05
        assert (better.p < 0.05) == (not holds(better.accuracy, 0))
    assert alarms / DRAWS < 0.07 and found / DRAWS > 0.9


def test_the_test_of_two_models_is_mcnemars_with_two_more_differences():
    right, other = np.arange(100) < 80, (np.arange(100) >= 15) & (np.arange(100) < 84)
    gain = gain_of(right, other, np.arange(100))
    assert (gain.only_model, gain.only_other, gain.accuracy.value) == (15, 4, pytest.approx(0.11))
    assert gain.p == pytest.approx(2 * NormalDist().cdf(-11 / 21**0.5))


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
    assert answers.counts.cells == tuple((t, c, matrix[t, c]) for t in range(4) for c in range(4) if matrix[t, c])


def test_scores_with_several_labels_are_scikit_learns():
    random = np.random.default_rng(0)
    y = random.random((300, 3)) < [0.5, 0.2, 0.1]
    p = 1 / (1 + np.exp(random.normal(size=y.shape) - 2 * y + 1))
    found = scores(answers_of(y, p, thresholds=(0.5,) * 3))
    assert found.accuracy.value == pytest.approx(metrics.accuracy_score(y, p > 0.5))
    assert found.balanced_accuracy.value == pytest.approx(metrics.recall_score(y, p > 0.5, average="macro"))
    assert values(found, "auc") == pytest.approx(metrics.roc_auc_score(y, p, average=None))
    assert values(found, "sensitivity") == pytest.approx(metrics.recall_score(y, p > 0.5, average=None))
    assert values(found, "specificity") == pytest.approx(metrics.recall_score(~y, p <= 0.5, average=None))


def with_unknown_labels(probabilities_of_unknown=None):
    """Answers with ties, in which a third of the labels is unknown, but none of the first column."""
    random = np.random.default_rng(0)
    y, unknown = random.random((300, 3)) < [0.5, 0.2, 0.1], random.random((300, 3)) < [0, 0.5, 0.5]
    p = (1 / (1 + np.exp(random.normal(size=y.shape) - 2 * y + 1))).round(2)
    p[unknown] = probabilities_of_unknown or p[unknown]
    return answers_of(np.where(unknown, -1, y), p, np.arange(300) // 2, thresholds=(0.5, 0.4, 0.2))


def test_scores_with_unknown_labels_are_scikit_learns_on_the_known_ones():
    answers = with_unknown_labels()
    found, known = scores(answers), answers.labels >= 0
    own = [(answers.truth[known[:, k], k].numpy(), answers.probabilities[known[:, k], k].numpy()) for k in range(3)]
    aucs, precisions = ([f(y, p) for y, p in own] for f in (metrics.roc_auc_score, metrics.average_precision_score))
    assert values(found, "auc") + values(found, "average_precision") == pytest.approx(aucs + precisions)
    assert (found.mean_auc.value, found.average_precision.value) == pytest.approx((np.mean(aucs), np.mean(precisions)))
    assert found.auc.low < found.mean_auc.low < found.auc.value < found.mean_auc.high < found.auc.high
    for (y, p), c in zip(own, found.classes, strict=True):
        assert c.sensitivity.value == pytest.approx(metrics.recall_score(y, p > c.threshold))
        assert c.specificity.value == pytest.approx(metrics.recall_score(~y, p <= c.threshold))
        assert (c.images, c.unknown) == (y.sum(), 300 - len(y))
    assert found.unknown == (~known).sum() == 900 - sum(b.answers for b in calibration(answers).bins)


def test_the_answer_for_an_unknown_label_changes_nothing():
    low, high, paths = with_unknown_labels(0.01), with_unknown_labels(0.99), list(map(str, range(300)))
    assert (scores(low), calibration(low), mistakes(low, paths)) == (
        scores(high),
        calibration(high),
        mistakes(high, paths),
    )
    found = gain(low, high)
    assert (found.mean_auc.value, found.mean_auc_p) == (0, 1) and found.mean_auc.low < 0 < found.mean_auc.high


def test_the_influences_on_an_average_precision_are_its_derivatives_by_the_weights():
    answers = with_unknown_labels().take(list(range(20)))
    y, p = answers.truth[:, 0], answers.probabilities[:, 0].round(decimals=1)
    value = metrics.average_precision_score(y, p)
    moved = [metrics.average_precision_score(y, p, sample_weight=1 + 1e-6 * row) for row in np.eye(20)]
    assert _influences(y, p).numpy() == pytest.approx((np.array(moved) - value) / 1e-6, abs=1e-6)


def test_calibration_flags_and_mistakes_of_five_answers():
    first = np.array([0.95, 0.91, 0.93, 0.65, 0.61])  # of the class a, which the images 0, 1 and 3 have
    truth = np.eye(2, dtype=bool)[[0, 0, 1, 0, 1]]
    flags = {"unsure": torch.tensor(first < 0.9), "unfamiliar": torch.tensor(first < 0.62)}
    answers = answers_of(truth, np.stack([first, 1 - first], axis=1), **flags)
    found, doubt = calibration(answers), scores(answers).flags
    assert [(b.answers, b.right.value) for b in found.bins] == [(2, 0.5), (3, pytest.approx(2 / 3))]
    assert (found.gap, found.error) == pytest.approx((0.81 - 0.6, (2 * 0.13 + 3 * (0.93 - 2 / 3)) / 5))
    shares = doubt.unfamiliar, doubt.answered, doubt.error_when_answered
    assert [share.value for share in shares] == pytest.approx([1 / 5, 3 / 5, 1 / 3])
    assert [(m.image, m.labels, m.predicted) for m in mistakes(answers, "vwxyz")] == [(i, ("b",), ("a",)) for i in "xz"]
    assert scores(answers_of(truth, answers.probabilities.numpy())).flags.answered is None
