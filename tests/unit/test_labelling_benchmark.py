"""The arithmetic of the benchmark that compares chosen labels with random ones."""

import numpy as np
import pytest
import torch
from torch.nn import functional

from benchmarks.photos.labelling import pooled
from benchmarks.photos.labelling.shares import share
from tests.papers.test_logistic import CENTRES, Federation, drawn, rows

LABELS = np.array([10, 20, 40, 80])
SLOW, FAST = np.array([0.5, 0.6, 0.7, 0.8]), np.array([0.6, 0.7, 0.8, 0.9])


def test_a_loss_shows_as_clearly_as_a_gain():
    assert (share(LABELS, SLOW, FAST), share(LABELS, SLOW, SLOW), share(LABELS, FAST, SLOW)) == (0.5, 1, 2)


def test_one_lucky_point_does_not_count_as_reaching_the_goal():
    assert share(LABELS, SLOW, np.array([0.5, 0.85, 0.55, 0.8])) == 1


def test_the_pooled_model_is_the_one_that_logistic_converges_to(monkeypatch):
    train, test = drawn(60, 2), drawn(200, 3)
    federation = Federation(train, texts=CENTRES, val=rows(train, slice(0)), penalties=[0.03], priors=[0.5])
    both_kinds = pooled._both_kinds
    monkeypatch.setattr(pooled, "_both_kinds", lambda *arguments: both_kinds(*arguments)[1:])  # it has no inner blocks
    x, others = functional.normalize(train.x), functional.normalize(test.x)
    found = pooled.logits(x, train.y, torch.zeros(60, dtype=torch.bool), 50 * functional.normalize(CENTRES), others)
    assert (found.softmax(dim=1) - federation.run(40)(test.x).softmax(dim=1)).abs().max() == pytest.approx(0, abs=0.03)
