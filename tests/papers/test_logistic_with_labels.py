"""`logistic` with several labels, against one regression of scikit-learn for each label on its known images."""

from dataclasses import replace

import pytest
import torch
from sklearn.linear_model import LogisticRegression
from torch.nn import functional

from quorate.learning.linear.losses import proximal_log_odds
from quorate.learning.linear.own_model import fit_alone
from quorate.learning.method import added
from quorate.learning.objectives import is_right, log_odds, loss
from quorate.plugin import Client, Examples
from quorate.schemas.objective import UNKNOWN
from tests.support import toys
from tests.support.product import ALL, Logistic, generator

LABELS, DIM = 3, 16
ONE = {"penalties": [0.3], "whitened_penalties": [], "priors": [0]}


def drawn(count, seed, parts=1):
    """Labels that a half, a quarter and a tenth of the images have."""
    directions = torch.randn(LABELS, parts * DIM, generator=generator(0)) * 0.4
    y = torch.rand(count, LABELS, generator=generator(seed, "y")) < torch.tensor([0.5, 0.25, 0.1])
    x = 3 + y.float() @ directions + torch.randn(count, parts * DIM, generator=generator(seed, "x"))
    return Examples(functional.normalize(x.view(count, parts, DIM), dim=2).flatten(1), y.to(torch.int8))


def half_known(examples):
    """The first half of the images lacks label 1, and the second half label 2."""
    y = examples.y.clone()
    y[: len(y) // 2, 1], y[len(y) // 2 :, 2] = UNKNOWN, UNKNOWN
    return Examples(examples.x, y)


class Trained:
    """Two owners, who have the halves of the images."""

    def __init__(self, train, versions=40, has_folds=False, **params):
        asked = toys.experiment(method={"name": "logistic"}, objective="multi_label", use_all_labels=has_folds)
        self.parts = train.x.shape[1] // DIM
        self.setting = replace(toys.setting(asked, classes=LABELS + 1), statistics=(DIM,) * (self.parts - 1))
        self.method = Logistic(Logistic.Params(**params))
        self.first = self.state = self.method.init(self.setting)
        owners = [Examples(*own) for own in zip(train.x.chunk(2), train.y.chunk(2), strict=True)]
        private = [{}, {}]
        for version in range(versions):
            total = {}
            for i, own in enumerate(owners):
                folds, val = torch.arange(len(own)) % 5 if has_folds else None, Examples(own.x[:0], own.y[:0])
                model = self.state.tensors[ALL]
                update = self.method.train(Client("c", version, self.setting, model, own, val, private[i], folds=folds))
                assert not self.method.implausible(update.tensors, model)
                assert all(t.shape == self.method.form(model)[name].shape for name, t in update.tensors.items())
                total, private[i] = added(total, update.tensors), update.private
            self.state = self.method.merge(self.state, {ALL: total}, 1.0)

    def odds(self, without=(), state=None):
        model = (state or self.state).tensors[ALL]
        module = self.method.restore(self.setting, ALL, self.method.without(model, without) if without else model)
        return log_odds(module.requires_grad_(False)(drawn(300, 7, self.parts).x))


@pytest.mark.parametrize("size", [0.0, 0.1, 30.0, 1e5])
def test_the_proximal_step_ends_where_the_gradient_is_zero(size):
    odds = (torch.randn(200, generator=generator(0)) * torch.logspace(-1, 3, 200)).double()
    has = torch.arange(200) % 2 == 0
    found = proximal_log_odds(odds, has, torch.tensor(size))
    assert (size * (found.sigmoid() - has.double()) + found - odds).abs().max() < 1e-3


@pytest.mark.parametrize("class_weight", [None, "balanced"])
@pytest.mark.parametrize("hidden", [lambda train: train, half_known], ids=["all known", "half known"])
def test_it_ends_at_the_pooled_regressions_on_the_known_labels(hidden, class_weight):
    train = hidden(drawn(600, 1))
    found = Trained(train, class_weight=class_weight, **ONE).odds().sigmoid()
    inverse_penalty = 1 / (0.3 * float(train.x.double().var(dim=0, correction=0).sum()))
    for label, y in enumerate(train.y.T):
        pooled = LogisticRegression(alpha=1 / inverse_penalty, class_weight=class_weight, tol=1e-8, max_iter=5000)
        pooled.fit(train.x[y != UNKNOWN].double().numpy(), y[y != UNKNOWN].numpy())
        assert abs(found[:, label].numpy() - pooled.predict_proba(drawn(300, 7).x.numpy())[:, 1]).max() < 0.02


@pytest.mark.parametrize("parts", [1, 3])
def test_a_label_that_is_unknown_everywhere_keeps_the_head_of_version_0(parts):
    train = drawn(100, 1, parts)
    train.y[:, 2] = UNKNOWN
    run = Trained(train, versions=3, has_folds=True)
    for without in ((), (3,)):
        change = (run.odds(without) - run.odds(state=run.first)).abs().amax(dim=0)
        assert change[2] < 1e-3 and change[:2].min() > 1


def test_no_label_of_a_fold_has_any_part_in_the_model_that_it_tests():
    train = drawn(100, 1, parts=3)
    changed = Examples(train.x, torch.where((torch.arange(100) % 5 == 2)[:, None], 1 - train.y, train.y))
    one, other = (Trained(half_known(examples), versions=4, has_folds=True) for examples in (train, changed))
    assert torch.equal(one.odds((2,)), other.odds((2,)))
    assert (one.odds() - other.odds()).abs().max() > 0.5


def test_an_owners_own_model_learns_a_label_only_from_the_images_where_it_is_known():
    train, none = half_known(drawn(400, 1)), Examples(torch.zeros(0, DIM), torch.zeros(0, LABELS, dtype=torch.int8))
    shares = fit_alone(train, none, torch.zeros(LABELS, DIM)).head(drawn(2000, 7).x).sigmoid().mean(dim=0)
    known = [float(y[y != UNKNOWN].float().mean()) for y in train.y.T]
    assert shares.tolist() == pytest.approx(known, rel=0.2)  # as absent, the last two would be halved


def test_an_unknown_label_counts_neither_in_the_loss_of_gradient_methods_nor_in_the_accuracy():
    logits = torch.tensor([[9.0, 1.0, 0.0], [9.0, -1.0, 0.0]], requires_grad=True)
    y = torch.tensor([[UNKNOWN, 1], [UNKNOWN, 0]], dtype=torch.int8)
    loss(logits, y).backward()
    assert not logits.grad[:, 0].any() and logits.grad[:, 1].all()
    assert is_right(logits, y).tolist() == [True, True]
