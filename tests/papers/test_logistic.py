"""`logistic` against scikit-learn, on features like real ones: a large common mean and small differences."""

from dataclasses import replace

import pytest
import torch
from sklearn.linear_model import LogisticRegression
from torch.nn import functional

from benchmarks.photos.labelling import pooled
from quorate.learning.linear.losses import proximal_logits
from quorate.learning.method import added
from quorate.plugin import Client, Examples
from tests.support import toys
from tests.support.product import ALL, Logistic, accuracy, generator

ONE = {"penalties": [0.3], "whitened_penalties": [], "priors": [0]}
DIM, CLASSES = 48, 4
CENTRES = torch.randn(CLASSES, DIM, generator=generator(0)) * 0.3
CENTRES -= CENTRES.mean(dim=1, keepdim=True)
MEANINGLESS = torch.randn(CLASSES, DIM, generator=generator(1))


def drawn(count, seed, shares=(1.0,) * CLASSES):
    y = torch.multinomial(torch.tensor(shares), count, replacement=True, generator=generator(seed, "y"))
    return Examples(3 + CENTRES[y] + torch.randn(count, DIM, generator=generator(seed, "x")), y)


def rows(examples, chosen):
    return Examples(examples.x[chosen], examples.y[chosen])


class Federation:
    """Owners who each have a stretch of the images sorted by class."""

    def __init__(self, train, owners=4, texts=MEANINGLESS, val=None, **params):
        self.setting = replace(toys.setting(classes=len(texts)), texts=functional.normalize(texts), scale=50.0, dim=DIM)
        self.method, self.version, self.private = Logistic(Logistic.Params(**params)), 0, {}
        self.state = self.method.init(self.setting)
        self.train, self.val = (
            [rows(all_, part) for part in all_.y.argsort(stable=True).tensor_split(owners)]
            for all_ in (train, drawn(200, 9) if val is None else val)
        )

    @property
    def tensors(self):
        return self.state.tensors[ALL]

    def update(self, i):
        private = self.private.get(i, {})
        made = self.method.train(
            Client("c", self.version, self.setting, self.tensors, self.train[i], self.val[i], private)
        )
        self.private[i] = made.private
        return made.tensors

    def run(self, versions=20, is_away=lambda owner, version: False, server_lr=1.0):
        for _ in range(versions):
            total = {}
            for owner in range(len(self.train)):
                if not is_away(owner, self.version):
                    total = added(total, self.update(owner))
            self.state, self.version = self.method.merge(self.state, {ALL: total}, server_lr), self.version + 1
        return self.method.restore(self.setting, ALL, self.tensors).requires_grad_(False)


def distance(one, other):
    x = drawn(500, 3).x
    return float((one(x).softmax(dim=1) - other(x).softmax(dim=1)).abs().max())


@pytest.mark.parametrize("classes", [2, 10, 300, 1000])
@pytest.mark.parametrize("size", [0.1, 30.0, 1000.0])
def test_the_proximal_step_ends_where_the_gradient_is_zero(classes, size):
    logits = torch.randn(50, classes, generator=generator(0)) * torch.logspace(-1, 2, 50)[:, None]
    labels = functional.one_hot(torch.arange(50) % classes, classes)
    logits[::2] -= size * labels[::2]  # as for an image that is classified wrongly
    found = proximal_logits(logits, labels, torch.tensor(size))
    assert (found.softmax(dim=1) - labels + (found - logits) / size).abs().max() < 1e-3


@pytest.mark.parametrize("class_weight", [None, "balanced"])
def test_it_ends_at_the_pooled_logistic_regression_of_scikit_learn(class_weight):
    train, test = drawn(600, 2, shares=(4.0, 2, 1, 1)), drawn(500, 3)
    unit = functional.normalize(train.x).double()
    inverse_penalty = 1 / (0.3 * float(unit.var(dim=0, correction=0).sum()))
    pooled = LogisticRegression(alpha=1 / inverse_penalty, class_weight=class_weight, tol=1e-8, max_iter=5000)
    expected = pooled.fit(unit.numpy(), train.y.numpy()).predict_proba(functional.normalize(test.x).numpy())
    model = Federation(train, class_weight=class_weight, **ONE).run()
    assert abs(model(test.x).softmax(dim=1).numpy() - expected).max() < 0.01


@pytest.mark.parametrize("class_weight", [None, "balanced"])
def test_longer_steps_reach_the_same_head_sooner_if_the_penalty_is_weak(class_weight):
    def after(versions, server_lr):
        train, weak = drawn(40, 2, shares=(2.0, 1, 1, 1)), ONE | {"penalties": [0.003]}
        return Federation(train, 1, class_weight=class_weight, **weak).run(versions, server_lr=server_lr)

    solution = after(150, 1.0)
    assert distance(after(80, 3.0), solution) < 0.005
    assert distance(after(5, 3.0), solution) < 0.75 * distance(after(5, 1.0), solution)


def test_it_ends_at_the_model_that_scores_the_benchmark_of_chosen_labels(monkeypatch):
    train = drawn(60, 2)
    test = drawn(200, 3)
    federation = Federation(train, texts=CENTRES, val=rows(train, slice(0)), penalties=[0.03], priors=[0.5])
    both_kinds = pooled._both_kinds
    monkeypatch.setattr(pooled, "_both_kinds", lambda *arguments: both_kinds(*arguments)[1:])  # it has no inner blocks
    x, others = (functional.normalize(part.x) for part in (train, test))
    found = pooled.logits(x, train.y, torch.zeros(60, dtype=torch.bool), 50 * functional.normalize(CENTRES), others)
    assert (found.softmax(dim=1) - federation.run(40)(test.x).softmax(dim=1)).abs().max() == pytest.approx(0, abs=0.03)


def test_the_result_does_not_depend_on_who_owns_which_image():
    assert distance(*(Federation(drawn(300, 2), owners).run(4) for owners in (1, 100))) < 1e-3


def test_owners_that_are_away_in_turn_lead_to_the_same_head():
    always, in_turn = (Federation(drawn(300, 2), **ONE) for _ in range(2))
    assert distance(always.run(), in_turn.run(is_away=lambda owner, version: owner == version % 4)) < 0.02


@pytest.mark.parametrize(("texts", "prior"), [(CENTRES, 1), (MEANINGLESS, 0)], ids=["right", "meaningless"])
def test_validation_keeps_class_texts_that_are_right_and_drops_others(texts, prior):
    federation = Federation(drawn(24, 2), texts=texts, priors=[1 - prior, prior])
    federation.run()
    assert federation.tensors["solver.chosen"][2] == prior


def test_validation_chooses_a_strong_penalty_for_random_labels():
    federation = Federation(replace(drawn(200, 2), y=drawn(200, 5).y), whitened_penalties=[])
    federation.run()
    assert float(federation.tensors["solver.chosen"][0]) == pytest.approx(max(federation.method.params.penalties))


def test_the_whitened_penalty_wins_if_classes_differ_where_features_vary_little():
    def faint(count, seed):
        examples, loud = drawn(count, seed), torch.randn(count, 8, generator=generator(seed, "loud"))
        return Examples(torch.cat([3 + loud, (examples.x[:, 8:] - 3) / 600], dim=1), examples.y)

    federation = Federation(faint(100, 2), val=faint(400, 9))
    assert accuracy(federation.run(), faint(500, 3)) > 0.5
    assert federation.tensors["solver.chosen"][1] == 10


def test_without_validation_images_the_first_candidate_learns():
    federation = Federation(drawn(600, 2), val=rows(drawn(1, 0), slice(0)))
    assert accuracy(federation.run(), drawn(500, 3)) > 0.7
    assert federation.tensors["solver.chosen"].tolist() == pytest.approx([0.03, 0, 0.5])


def test_images_that_are_deleted_added_or_reordered_do_not_spoil_the_sums():
    same, changed = (Federation(drawn(300, 2), **ONE) for _ in range(2))
    changed.run(15)
    old, new = changed.train[0], drawn(30, 7)
    changed.train[0] = Examples(torch.cat([new.x, old.x[5:].flip(0).half()]), torch.cat([new.y, old.y[5:].flip(0)]))
    assert changed.update(0)["products"].any()
    assert distance(same.run(), changed.run(5)) < 0.02


@pytest.mark.parametrize(("name", "value"), [("gram", 1e4), ("counts", -1), ("counts", 1e4), ("products", 1e30)])
def test_impossible_sums_are_refused(name, value):
    federation = Federation(drawn(100, 2))
    update = federation.update(0)
    assert not federation.method.implausible(update, federation.tensors)
    update[name][0] = value
    assert federation.method.implausible(update, federation.tensors)
