"""The intervals of `quorate evaluate` hold in simulations with patients, and its scores are scikit-learn's."""

from statistics import NormalDist

import numpy as np
import pytest
import torch
from scipy.special import expit
from scipy.stats import binomtest
from sklearn import metrics

from quorate.use.scoring.scores import Answers, _influences, calibration, gain, mistakes, scores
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


@pytest.mark.slow
def test_the_interval_of_a_balanced_accuracy_holds_with_a_rare_and_weak_class():
    random, is_rare = np.random.default_rng(0), np.arange(400) < 20
    recall = np.where(is_rare, 0.6, 0.98)
    found = [answered(is_rare, random.random(400) < recall).tally.balanced_accuracy for _ in range(DRAWS)]
    assert np.mean([holds(estimate, 0.79) for estimate in found]) > 0.92


@pytest.mark.slow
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


@pytest.mark.slow
def test_the_interval_of_an_auc_holds_if_half_of_the_cases_are_invisible():
    random, has, held = np.random.default_rng(0), np.arange(600) < 60, 0
    for _ in range(DRAWS):
        odds = random.normal(size=600) + 10 * (has & (random.random(600) < 0.5))
        held += holds(auc(has, odds, np.arange(600)), 0.75)
    assert held / DRAWS > 0.92


@pytest.mark.slow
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


def findings(random, units):
    """Six labels that go together, a quarter of them unknown, and the scores of two models. Patients differ most."""

    def noise():
        of_patients = random.normal(size=(units.max() + 1, 6)) + random.normal(size=(units.max() + 1, 1))
        return (of_patients[units] + 0.5 * random.normal(size=(len(units), 6))) / 1.5

    y, shared = noise() > np.linspace(0.5, 1.3, 6), noise()
    first, other = 1.2 * y + shared, 0.9 * y + 0.8 * shared + 0.6 * noise()
    return np.where(random.random(y.shape) < 0.25, -1, y).astype(np.int8), first, other


@pytest.mark.slow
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


@pytest.mark.slow
def test_the_interval_of_the_map_holds_for_rare_labels_whose_value_is_too_high():
    random, units, found = np.random.default_rng(0), np.arange(200), []
    for _ in range(DRAWS):
        y = random.random((200, 14)) < 0.05
        found.append(scores(ranked(y, random.random(y.shape), units)).average_precision)  # by chance it is 0.05
    assert np.mean([e.value for e in found]) > 0.07 and np.mean([e.low <= 0.05 <= e.high for e in found]) > 0.92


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
