"""The mean AUC of several labels, and its variance."""

import pytest
import torch
from sklearn.metrics import roc_auc_score

from quorate.schemas.scores._paired import difference
from quorate.workers.scoring.ranking import mean_auc, paired_auc
from tests.support.product import generator


def test_the_mean_is_that_of_scikit_learn_on_the_known_labels():
    y = torch.randint(-1, 2, (80, 4), generator=generator(0), dtype=torch.int8)
    y[:, 3] = y[:, 3].clamp(max=0)  # no image has this label, so it has no AUC
    odds = (y + 2 * torch.randn(80, 4, generator=generator(1))).round()  # with ties
    expected = [roc_auc_score(y[y[:, k] >= 0, k], odds[y[:, k] >= 0, k]) for k in range(3)]
    assert mean_auc(odds, y, torch.arange(80)).value == pytest.approx(sum(expected) / 3)
    assert mean_auc(odds[:, 3:], y[:, 3:], torch.arange(80)) is None


def test_a_shift_of_one_fold_changes_nothing():
    y, folds = torch.tensor([[True], [False], [True], [False]]), torch.tensor([0, 0, 1, 1])
    odds = torch.tensor([[1.0], [0.0], [11.0], [10.0]])
    assert mean_auc(odds, y, torch.arange(4)).value == 0.75
    assert mean_auc(odds, y, torch.arange(4), folds).value == 1.0


def test_copies_of_a_patients_image_do_not_lower_the_variance():
    y = torch.rand(50, 3, generator=generator(0)) < 0.3
    odds, patients = y + torch.randn(50, 3, generator=generator(1)), torch.arange(50)
    once = mean_auc(odds, y, patients).variance
    assert mean_auc(odds.repeat(4, 1), y.repeat(4, 1), patients.repeat(4)).variance == pytest.approx(once)
    assert mean_auc(odds.repeat(4, 1), y.repeat(4, 1), torch.arange(200)).variance == pytest.approx(once / 4)


def test_two_equally_good_models_rarely_seem_to_differ():
    """40 patients with three alike images each, and labels that few of them have."""
    random, patients, claims = generator(0), torch.arange(40).repeat(3), 0
    for _ in range(300):
        y = torch.rand(40, 5, generator=random) < 0.12
        first, second = (
            mean_auc((y + torch.randn(40, 5, generator=random)).repeat(3, 1), y.repeat(3, 1), patients) for _ in "ab"
        )
        claims += abs(difference([paired_auc(first, second)], z=1.96).sign)
    assert 0 < claims <= 0.07 * 300
